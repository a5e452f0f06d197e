package operations

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/manifest"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// guardedListener is of the type that has every key of a listener.
const guardedListener = "listener.wss.external"

// A guardRow is a key that guards clients, with a value that restricts them.
type guardRow struct{ key, strict, permissive string }

func (r guardRow) isOfListener() bool { return config.ListenerOf(r.key) != "" }

// declaredGuards returns a row for each declared guard of the broker.
func declaredGuards(t *testing.T) (rows []guardRow) {
	dir, ca := t.TempDir(), testkit.NewCA(t)
	texts := map[string]string{
		"external": "127.0.0.1:8084", "zone": "plant", "mountpoint": "users/%u/", "tenant": "acme", "1": "deny 192.0.2.0/24",
		"order": "auth_username", "auth_plugins": "auth_username", "trusted_proxies": "192.0.2.1", "proxy_address_header": "", "client_attrs": "site = username",
		"cacertfile": testkit.WriteFile(t, filepath.Join(dir, "ca.pem"), ca.PEM()),
		"crlfile":    testkit.WriteFile(t, filepath.Join(dir, "crl.pem"), ca.CRL(t, time.Now())),
		"acl_file":   testkit.WriteFile(t, filepath.Join(dir, "rules.conf"), []byte(`{allow, all, pubsub, ["own/#"]}.`)),
	}
	for _, k := range node.Table().Keys() {
		key := strings.NewReplacer("$name", "external", "$N", "1").Replace(k.Name)
		if listener := config.ListenerOf(key); !k.IsGuard() || k.Plugin != "" || k.Guards == config.Administration || (listener != "" && listener != guardedListener) {
			continue
		}
		strict, isKnown := texts[key[strings.LastIndexByte(key, '.')+1:]]
		row := guardRow{key: key, strict: strict}
		if k.Type == config.Flag || k.Type == config.Enum {
			values := append(slices.Clone(k.Enum), "true", "false")
			row.strict, row.permissive = values[slices.IndexFunc(values, func(v string) bool { return !k.IsPermissive(v) })], k.Permissive
		} else if !isKnown {
			t.Fatalf("the test needs a restrictive value of %s", key)
		}
		rows = append(rows, row)
	}
	return rows
}

// guardsTest is one column of the table: a cluster whose first node has all rows in its file.
type guardsTest struct {
	*testing.T
	*clustertest.Cluster
	first *clustertest.Node
	rows  []guardRow
}

func (g guardsTest) writeFile(rows []guardRow) {
	text := "plugins.loaded = dashboard,auth_username\nauth.user.1.username = ann\nauth.user.1.password = secret\n"
	for _, r := range rows {
		text += r.key + " = " + r.strict + "\n"
	}
	testkit.WriteFile(g, g.first.File, []byte(text))
}

// wantNoneLost fails for each row that is not in effect on a node, unless explained says that this opens nothing or is reported.
func (g guardsTest) wantNoneLost(n *clustertest.Node, explained func(guardRow) bool) {
	g.Helper()
	for _, r := range g.rows {
		if got := n.Running().Config().Text(r.key); got != r.strict && (explained == nil || !explained(r)) {
			g.Errorf("%s: %s is %q instead of %q", n.Name, r.key, got, r.strict)
		}
	}
}

// wantLoss restarts a node if it runs, expects that it exits because of a lost restriction, and returns that error.
func wantLoss(t *testing.T, cl *clustertest.Cluster, n *clustertest.Node) (message string) {
	t.Helper()
	if n.Machine.Process != nil {
		testkit.Must(t, cl.Stop(n))
	}
	before := len(n.Log.String())
	cl.Start(n)
	if code := cl.AwaitExit(n); code != node.ExitConfig {
		t.Fatalf("got the exit code %d, want %d", code, node.ExitConfig)
	}
	_, message, isFound := strings.Cut(n.Log.String()[before:], "these restrictions are gone")
	if !isFound {
		t.Fatal("the error is not about a lost restriction")
	}
	return message
}

// wantAllNamed expects that the first node does not start, and that its error names each row that differs from its default.
func (g guardsTest) wantAllNamed() (message string) {
	g.Helper()
	message = wantLoss(g.T, g.Cluster, g.first)
	for _, r := range g.rows {
		if r.strict != node.Table().Defaults().Text(r.key) && !strings.Contains(message, r.key+" = ") {
			g.Errorf("the error does not name %s: %s", r.key, message)
		}
	}
	if !strings.Contains(message, "the plugin auth_username") {
		g.Errorf("the error does not name the plugin: %s", message)
	}
	return message
}

var statedFlag = regexp.MustCompile(`--set (.+)`)

// statedFlags returns the flags that an error suggests, as a shell would read them.
func statedFlags(message string) (flags []string) {
	for _, match := range statedFlag.FindAllStringSubmatch(message, -1) {
		flags = append(flags, strings.ReplaceAll(match[1], "'", ""))
	}
	return flags
}

// stateEnd starts the first node with the flags that an error suggests.
func (g guardsTest) stateEnd(message string) {
	g.Helper()
	g.first.Flags = statedFlags(message)
	g.Start(g.first)
	g.first.AwaitProbe("/readyz", "ok")
	g.first.Flags = nil
}

// wantClientsRestricted tries one key of each kind with real clients.
func (g guardsTest) wantClientsRestricted(n *clustertest.Node) {
	g.Helper()
	n.MustCtl("config", "set", "tenants.required", "false")
	if n.Admits("anonymous") {
		g.Errorf("%s: logins: an anonymous client is admitted", n.Name)
	}
	ann := n.Connect("chosen", func(p *packet.Connect) {
		p.Username, p.Password, p.HasUsername, p.HasPassword = "ann", []byte("secret"), true, true
	})
	if ann.Subscribe("other/secret", 0) == nil {
		g.Errorf("%s: topics: a subscription that no rule allows is granted", n.Name)
	}
	if out := n.MustCtl("clients", "list"); strings.Contains(out, "chosen") {
		g.Errorf("%s: identity: the client has chosen its ID:\n%s", n.Name, out)
	}
}

// The rows are the declared guards, and the columns are the ways to lose them. In each cell, the restriction holds, the node does not
// start, it serves nobody, or an alert names the key of a listener.
func TestNoGuardIsLostSilently(t *testing.T) {
	for name, column := range map[string]func(guardsTest){
		"missing file": loseFile, "empty file": emptyFile, "unreadable file": breakFile,
		"new member": addMember, "deleted listener": deleteListener, "stopped apply": stopApply,
		"runtime value": makeUpAtRuntime, "emptied ACL file": emptyACLFile, "failed start": failStart,
		"new member without rules": addMemberWithoutRules, "only comments": commentOut, "lost flags": loseFlags,
		"both files": loseBothFiles, "damaged record": damageRecord,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simcluster.Bubble(t, func(t *testing.T) {
				cl := clustertest.Simulated.New(t, 2, clustertest.OneCopy, guardedListener+"=")
				g := guardsTest{t, cl, cl.Nodes[0], declaredGuards(t)}
				cl.SetSeeds(g.first)
				g.first.File = filepath.Join(t.TempDir(), "lacewing.conf")
				g.writeFile(g.rows)
				cl.Start(g.first)
				g.first.AwaitProbe("/readyz", "ok")
				g.wantNoneLost(g.first, nil)
				column(g)
			})
		})
	}
}

func loseFile(g guardsTest) {
	g.importRules()
	g.first.File = ""
	g.wantAllNamed()
	g.stateEnd(g.wantAllNamed()) // the first refusal must not forget the file
}

// Equal values in another layer are no loss.
func loseFlags(g guardsTest) {
	g.importRules()
	for _, r := range g.rows {
		g.first.Flags = append(g.first.Flags, r.key+"="+r.strict)
	}
	g.first.File, g.first.Flags = "", append(g.first.Flags, "plugins.loaded=dashboard,auth_username", "auth.user.1.username=ann", "auth.user.1.password=secret")
	g.Restart(g.first)
	g.first.AwaitProbe("/readyz", "ok")
	g.first.Flags = nil
	g.stateEnd(g.wantAllNamed())
}

func emptyFile(g guardsTest) {
	testkit.WriteFile(g, g.first.File, []byte("\ufeff \r\n\r\n"))
	g.first.WantCtl("these restrictions are gone", "reload", "configuration")
	g.wantNoneLost(g.first, nil)
	g.wantAllNamed()
}

func commentOut(g guardsTest) {
	testkit.WriteFile(g, g.first.File, []byte("\ufeff# mqtt.allow_anonymous = false\r\n\r\n"))
	g.wantAllNamed()
}

// A deleted line fails the reload, until a command sets its key.
func makeUpAtRuntime(g guardsTest) {
	const key = "zone.external.mountpoint"
	g.writeFile(slices.DeleteFunc(slices.Clone(g.rows), func(r guardRow) bool { return r.key == key }))
	g.first.WantCtl("configuration file: "+key+" = As variables", "reload", "configuration")
	g.wantNoneLost(g.first, nil)
	g.first.MustCtl("config", "set", key, "site/")
	g.first.MustCtl("reload", "configuration")
	g.Restart(g.first)
	g.first.AwaitProbe("/readyz", "ok")
}

// importRules keeps a lost ACL file from closing the node.
func (g *guardsTest) importRules() {
	g.first.MustCtl("acl", "import", g.first.Running().Config().Path(config.ACLFileKey))
	g.rows = slices.DeleteFunc(g.rows, func(r guardRow) bool { return r.key == config.ACLFileKey })
}

// A damaged record stops only a node whose file is gone too. Its code accepts that one loss.
func damageRecord(g guardsTest) {
	g.importRules()
	file, damage := g.first.File, func(text string) { testkit.WriteFile(g, filepath.Join(g.first.Dir, "restrictions"), []byte(text)) }
	damage("{")
	g.Restart(g.first)
	g.first.AwaitProbe("/readyz", "ok")
	damage("{")
	g.first.File = ""
	message := wantLoss(g.T, g.Cluster, g.first)
	g.stateEnd(message)

	g.first.File = file
	g.Restart(g.first)
	g.first.AwaitProbe("/readyz", "ok")
	g.first.File, g.first.Flags = "", statedFlags(message)
	g.wantAllNamed()
}

// Stating the end of the settings does not accept the loss of the rules.
func loseBothFiles(g guardsTest) {
	n := g.first
	n.MustCtl("acl", "reload") // it returns when the use of the file is recorded
	n.File = ""
	n.Flags = statedFlags(g.wantAllNamed())
	g.Start(n)
	n.AwaitAlert("acl_file_missing")
	n.MustCtl("acl", "rollback", "0")
	n.AwaitProbe("/readyz", "ok")
}

func failStart(g guardsTest) {
	g.importRules()
	g.Terminate(g.first)
	g.AwaitExit(g.first)
	g.first.Flags = []string{"listener.tcp.a=127.0.0.1:2000", "listener.tcp.b=127.0.0.2:2000"} // a simulated machine has one address
	for _, r := range g.rows {
		if r.permissive != "" {
			g.first.Flags = append(g.first.Flags, r.key+"="+r.permissive)
		}
	}
	g.Start(g.first)
	if code := g.AwaitExit(g.first); code != node.ExitListen {
		g.Fatalf("got the exit code %d, want that of a listener", code)
	}
	g.first.File, g.first.Flags = "", nil
	g.wantAllNamed()
}

func addMemberWithoutRules(g guardsTest) {
	n, file := g.Nodes[1], testkit.WriteFile(g, filepath.Join(g.TempDir(), "acl.conf"), nil)
	n.Set(config.ACLFileKey + "=" + file)
	g.Start(n)
	n.AwaitAlert("acl_file_missing.*contains no rules")
	g.Restart(n)
	n.AwaitProbe("/readyz", "contains no rules")
	testkit.WriteFile(g, file, []byte("{deny, all}."))
	n.MustCtl("acl", "reload")
	n.AwaitProbe("/readyz", "ok")
	n.WantCtl("cannot be read", "config", "set", "--dry-run", config.ACLFileKey, "/missing/acl.conf")
}

func emptyACLFile(g guardsTest) {
	file := g.first.Running().Config().Path(config.ACLFileKey)
	rules, err := os.ReadFile(file)
	testkit.Must(g, err)
	testkit.WriteFile(g, file, []byte("% nothing\n"))
	g.Restart(g.first)
	wantLogin(g.T, g.first, "ann", packet.ServerUnavailable)
	g.first.AwaitAlert("acl_file_missing.*no longer contains any rules")
	const reason = "still rejects clients: the ACL file"
	if _, err := g.first.Ctl("acl", "rollback", "0"); err == nil || !strings.Contains(err.Error(), reason) {
		g.Errorf("got %v, want the reason why a rollback does not help", err)
	}
	g.first.MustCtl("acl", "import", testkit.WriteFile(g, file+".saved", rules))
	g.first.WantCtl(reason, "acl", "rollback", "0")
	testkit.WriteFile(g, file, rules)
	g.first.MustCtl("acl", "reload")
	g.first.AwaitProbe("/readyz", "ok")
}

func breakFile(g guardsTest) {
	testkit.Must(g, os.Remove(g.first.File))
	testkit.Must(g, os.Symlink(g.first.File, g.first.File)) // even root cannot read that
	g.first.WantCtl(g.first.File, "reload", "configuration")
	g.wantNoneLost(g.first, nil)
	g.wantClientsRestricted(g.first)
	if _, err := config.Load(node.Table(), config.LoadOptions{Brought: []string{g.first.File}}); err == nil {
		g.Error("a node that looks for the file would start")
	}
}

func addMember(g guardsTest) {
	n := g.Nodes[1]
	g.Start(n)
	n.AwaitProbe("/readyz", "no ACL file")
	rules := g.first.Running().Config().Path(config.ACLFileKey)
	n.MustCtl("acl", "import", rules)
	n.AwaitProbe("/readyz", "ok")
	alert := n.AwaitAlert("auth_settings_differ")
	g.wantNoneLost(n, func(r guardRow) bool {
		// The files of a listener are compared by content, once both nodes verify certificates.
		isFile := strings.HasSuffix(r.key, "file") && strings.Contains(alert, guardedListener+".verify")
		return r.key == config.ACLFileKey || (r.isOfListener() && (isFile || regexp.MustCompile(r.key+`(,|\. )`).MatchString(alert)))
	})
	n.WantCtl(guardedListener+".zone", "checklist")
	g.wantClientsRestricted(n)
}

func deleteListener(g guardsTest) {
	const name = "mqtt:wss external"
	g.first.MustCtl("config", "set", guardedListener, "2000")
	n := g.Nodes[1]
	n.Set(config.ACLFileKey + "=" + g.first.Running().Config().Path(config.ACLFileKey))
	g.Start(n)
	n.AwaitProbe("/readyz", "cannot open "+guardedListener)
	wantClosed(g.T, name, n)
	n.AwaitAlert("listener_closed.*does not define the listener")
	n.WantCtl("but not of "+n.Name, "config", "set", guardedListener, "2001")
	n.WantCtl("but not of "+n.Name, "config", "set", "--node", n.Name, guardedListener, "2001")

	g.writeFile(slices.DeleteFunc(slices.Clone(g.rows), guardRow.isOfListener))
	g.first.MustCtl("reload", "configuration")
	wantClosed(g.T, name, g.first)
	g.wantNoneLost(g.first, guardRow.isOfListener)
	n.WantCtl("no longer defines it", "config", "set", guardedListener, "2001")

	g.writeFile(g.rows)
	g.first.MustCtl("reload", "configuration")
	if address := g.first.Running().Addr(name); !strings.HasSuffix(address, ":2000") {
		g.Errorf("the listener has the address %q after its file has returned", address)
	}
}

// stopApply relaxes every guard that has a permissive value, and makes up for that on the listener of the clients.
func stopApply(g guardsTest) {
	const protection = "listener.tcp.external.access.1"
	write := func(more map[string]string) (path string, text []byte) {
		values := map[string]string{protection: "deny all"}
		for _, r := range g.rows {
			if !r.isOfListener() && r.permissive != "" {
				values[r.key] = r.permissive
			}
		}
		values["zone.external.mountpoint"], values["auth.user.anonymous"] = "", "ignore"
		maps.Copy(values, more)
		text = []byte("version: 1\nsettings:\n")
		for _, key := range slices.Sorted(maps.Keys(values)) {
			text = fmt.Appendf(text, "  %s: %q\n", key, values[key])
		}
		return testkit.WriteFile(g, filepath.Join(g.TempDir(), "cluster.yaml"), text), text
	}
	broken, _ := write(map[string]string{guardedListener + ".cacertfile": "/missing/ca.pem"})
	g.first.WantCtl("warning: listeners: apply would fail now", "diff", broken)
	g.first.WantCtl("nothing was changed", "apply", broken)
	g.wantNoneLost(g.first, nil)
	invalid, _ := write(map[string]string{"listener.tcp.external.peer_cert_login": "on"})
	if out, err := g.first.Ctl("diff", invalid); err == nil || !strings.Contains(err.Error(), "peer_cert_login needs") {
		g.Errorf("diff accepts a listener that no node can open: %v\n%s", err, out)
	}

	g.wantClientsRestricted(g.first)
	g.rows = slices.DeleteFunc(g.rows, func(r guardRow) bool { return r.key == "tenants.required" })
	path, text := write(nil)
	g.first.WantCtl("clients that are disconnected: 1", "diff", path)
	g.first.WantCtl("would disconnect 1 client", "config", "set", "--dry-run", protection, "deny all")
	file, err := manifest.Parse(path, text)
	testkit.Must(g, err)
	_, err = file.Apply(g.Context(), g.first.API(), manifest.Options{}, func(c manifest.Change) {
		cfg := g.first.Running().Config()
		isProtected := cfg.Text(protection) != ""
		g.wantNoneLost(g.first, func(guardRow) bool { return isProtected })
		if cfg.Text("auth.user.anonymous") == "ignore" && !isProtected || g.first.Admits("anonymous") {
			g.Errorf("the node is open after the step %s", c.Subject())
		}
	})
	testkit.Must(g, err)
}
