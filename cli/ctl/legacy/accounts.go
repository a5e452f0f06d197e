package legacy

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
)

// ok prints EMQ's success message.
func (c *call) ok() error {
	c.printf("ok\n")
	return nil
}

// done prints ok on success. For a refusal it prints refused, with the node's message in place of %s.
func (c *call) done(err error, refused string) error {
	if err == nil {
		return c.ok()
	}
	why, other := refusalMessage(err)
	if other == nil {
		c.printf("%s\n", strings.ReplaceAll(refused, "%s", sanitize(why)))
	}
	return other
}

// plugin is a row of the plugin list of either API version.
type plugin struct {
	Name, Version, Description string
	Active                     bool
}

func (c *call) pluginRows() ([]plugin, error) {
	if c.release == emq2 {
		a, err := apiclient.Fetch[[]plugin](c.V2.ListNodePlugins(c, c.self))
		for i := range a.Value { // the documented v2 API reports version 2.3
			_, a.Value[i].Version, _ = c.product()
		}
		return a.Value, err
	}
	a, err := apiclient.Fetch[[]plugin](c.V3.ListNodePlugins(c, c.self))
	return a.Value, err
}

func (c *call) plugins([]string) error {
	rows, err := c.pluginRows()
	slices.SortFunc(rows, func(a, b plugin) int { return strings.Compare(a.Name, b.Name) })
	for _, r := range rows {
		c.printf("Plugin(%s, version=%s, description=%s, active=%t)\n", r.Name, r.Version, r.Description, r.Active)
	}
	return err
}

// printPluginError prints why a plugin could not be loaded or unloaded. unknown is the reason to print for a plugin
// that does not exist.
func (c *call) printPluginError(doing string, err error, unknown string) error {
	why, other := refusalMessage(err)
	if other != nil {
		return other
	}
	if why == "Not found" || why == "not_found" {
		why = unknown
	}
	c.printf("%s plugin error: %s\n", doing, sanitize(why))
	return nil
}

func (c *call) load(args []string) error {
	if err := apiclient.Do(c.V3.LoadPlugin(c, c.self, args[0])); err != nil {
		return c.printPluginError("load", err, "not_found")
	}
	c.printf("Start apps: [%s]\nPlugin %s loaded successfully.\n", atom(args[0]), args[0])
	return nil
}

func (c *call) unload(args []string) error {
	if err := apiclient.Do(c.V3.UnloadPlugin(c, c.self, args[0])); err != nil {
		return c.printPluginError("unload", err, "not_started")
	}
	c.printf("Plugin %s unloaded successfully.\n", args[0])
	return nil
}

func (c *call) reload(args []string) error {
	if err := apiclient.Do(c.Control.ReloadPlugin(c, args[0])); err != nil {
		return c.printPluginError("reload", err, "not_started")
	}
	c.printf("Plugin %s reloaded successfully.\n", args[0])
	return nil
}

func (c *call) names(resp *http.Response, err error) error {
	a, err := apiclient.Fetch[[]string](resp, err)
	for _, n := range a.Value {
		c.printf("%s\n", sanitize(n))
	}
	return err
}

func (c *call) users([]string) error { return c.names(c.V3.ListUsername(c)) }

func (c *call) addUser(args []string) error {
	return c.done(apiclient.Do(c.V3.AddUsername(c, v3.UsernameCredentials{Username: args[0], Password: args[1]})), "{error,%s}")
}

func (c *call) delUser(args []string) error {
	return c.done(apiclient.Do(c.V3.DeleteUsername(c, apiclient.Segment(args[0]))), "ok")
}

func (c *call) clientids([]string) error { return c.names(c.V3.ListClientid(c)) }

// addClientid adds a client ID, or replaces its password if it exists.
func (c *call) addClientid(args []string) error {
	err := apiclient.Do(c.V3.AddClientid(c, v3.ClientidCredentials{Clientid: args[0], Password: args[1]}))
	if why, _ := refusalMessage(err); strings.Contains(why, "existed") {
		err = apiclient.Do(c.V3.UpdateClientid(c, apiclient.Segment(args[0]), v3.PasswordChange{Password: args[1]}))
	}
	why, other := refusalMessage(err)
	switch {
	case other != nil:
		return other
	case why != "":
		c.printf("{aborted,%s}\n", atom(why))
	default:
		c.printf("{atomic,ok}\n")
	}
	return nil
}

func (c *call) delClientid(args []string) error {
	return c.done(apiclient.Do(c.V3.DeleteClientid(c, apiclient.Segment(args[0]))), "ok")
}

func (c *call) addAdmin(args []string) error {
	u := v3.NewUser{Username: args[0], Password: args[1]}
	if len(args) > 2 {
		u.Tags = &args[2]
	}
	return c.done(apiclient.Do(c.V3.CreateUser(c, u)), `Error: "%s"`)
}

func (c *call) passwd(args []string) error {
	return c.admin(apiclient.Do(c.Control.SetPassword(c, apiclient.Segment(args[0]), nodeapi.NewPassword{Password: args[1]})))
}

func (c *call) delAdmin(args []string) error {
	return c.admin(apiclient.Do(c.V3.DeleteUser(c, apiclient.Segment(args[0]))))
}

// admin prints the result of a change to an admin user. A missing user has a special message.
func (c *call) admin(err error) error {
	why, _ := refusalMessage(err)
	if low := strings.ToLower(why); strings.Contains(low, "not found") || strings.Contains(low, "no admin user") {
		return c.done(err, `{error,"Username Not Found"}`)
	}
	return c.done(err, `{error,"%s"}`)
}

// lookup returns an API key, or nil if it does not exist.
func (c *call) lookup(id string) (*v3.AppDetail, error) {
	a, err := apiclient.Fetch[any](c.V3.LookupApp(c, apiclient.Segment(id)))
	if _, err := refusalMessage(err); err != nil {
		return nil, err
	}
	if m, ok := a.Value.(map[string]any); !ok || m["app_id"] == nil {
		return nil, nil
	}
	d, err := apiclient.Fetch[v3.AppDetail](c.V3.LookupApp(c, apiclient.Segment(id)))
	return &d.Value, err
}

func appFields(d *v3.AppDetail) []string {
	expired := "undefined"
	if text, err := d.Expired.MarshalJSON(); err == nil {
		expired = strings.Trim(string(text), `"`)
	}
	return []string{
		"app_id: " + sanitize(d.AppId), "secret: " + sanitize(d.Secret), "name: " + sanitize(d.Name), "desc: " + sanitize(d.Desc),
		"status: " + strconv.FormatBool(d.Status), "expired: " + expired,
	}
}

func (c *call) apps([]string) error {
	a, err := apiclient.Fetch[[]v3.AppRow](c.V3.ListApps(c))
	if err != nil {
		return err
	}
	for _, r := range a.Value {
		switch d, err := c.lookup(r.AppId); {
		case err != nil:
			return err
		case d != nil: // it may have been deleted since it was listed
			c.printf("%s\n", strings.Join(appFields(d), ", "))
		}
	}
	return nil
}

func (c *call) app(args []string) error {
	d, err := c.lookup(args[0])
	switch {
	case err != nil:
		return err
	case d == nil:
		return c.notFound()
	}
	c.printf("%s\n", strings.Join(appFields(d), "\n"))
	return nil
}

func (c *call) addApp(args []string) error {
	on, desc := true, "Application user"
	a, err := apiclient.Fetch[v3.AppSecret](c.V3.AddApp(c, v3.NewApp{AppId: args[0], Name: &args[1], Desc: &desc, Status: &on}))
	if err != nil {
		return c.done(err, "Error: %s")
	}
	c.printf("AppSecret: %s\n", a.Value.Secret)
	return nil
}

func (c *call) updateApp(args []string) error {
	if _, err := strconv.ParseBool(args[1]); err != nil {
		return errUsage
	}
	d, err := c.lookup(args[0])
	switch {
	case err != nil:
		return err
	case d == nil:
		c.printf("Error: ont_found\n") // EMQ's spelling
		return nil
	}
	if err := c.ctl("mgmt", "update", "--", args[0], args[1]); err != nil {
		return err
	}
	c.printf("update successfully.\n")
	return nil
}

func (c *call) delApp(args []string) error {
	return c.done(apiclient.Do(c.V3.DelApp(c, apiclient.Segment(args[0]))), "ok")
}

// eachRetained calls show for each retained message and returns their number. With a size of 1, it only counts them.
func (c *call) eachRetained(size int, show func(nodeapi.RetainedMessage)) (total int, err error) {
	for offset := 0; ; offset += size {
		a, err := apiclient.Fetch[nodeapi.RetainedPage](c.Control.ListRetained(c, &nodeapi.ListRetainedParams{Offset: &offset, Limit: &size}))
		if err != nil || show == nil {
			return a.Value.Total, err
		}
		for _, m := range a.Value.Items {
			show(m)
		}
		if len(a.Value.Items) < size {
			return a.Value.Total, nil
		}
	}
}

func (c *call) retained([]string) error {
	total, err := c.eachRetained(1, nil)
	if err == nil {
		c.printf("retained/total: %d\n", total)
	}
	return err
}

func (c *call) retainedTopics([]string) error {
	_, err := c.eachRetained(pageSize, func(m nodeapi.RetainedMessage) { c.printf("%s\n", sanitize(m.Topic)) })
	return err
}

func (c *call) cleanRetained([]string) error {
	a, err := apiclient.Fetch[nodeapi.Counted](c.Control.CleanRetained(c, &nodeapi.CleanRetainedParams{Filter: "#"}))
	if err == nil {
		c.printf("Cleaned %d retained messages\n", a.Value.Count)
	}
	return err
}

// set changes a key. It ignores the application option, because the key determines the application.
func (c *call) set(args []string) error {
	key, value, ok := strings.Cut(args[0], "=")
	if !ok {
		return errUsage
	}
	if err := c.ctl("configs", "set", "--", key, value); err != nil {
		c.printf("Error: %s\n", sanitize(err.Error()))
		return nil
	}
	c.printf("%q set to %q successfully\n\n", key, value)
	return nil
}

func (c *call) show(args []string) error {
	m, err := c.values()
	if err != nil {
		return err
	}
	value, ok := m[args[0]]
	if !ok {
		c.printf("Error: there is no key %s\n", sanitize(args[0]))
		return nil
	}
	line := "+" + strings.Repeat("-", len(args[0])+2) + "+" + strings.Repeat("-", len(value)+2) + "+"
	c.printf("%s\n| %s | %s |\n%s\n", line, args[0], value, line)
	return nil
}
