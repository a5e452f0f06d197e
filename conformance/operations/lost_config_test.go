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
		"order": "auth_username", "trusted_proxies": "192.0.2.1", "proxy_address_header": "", "client_attrs": "site = username",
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

// wantClosed expects that the first node admits nobody, and that its alert names each lost row.
func (g guardsTest) wantClosed() (alert string) {
	g.Helper()
	if g.first.Admits("anonymous") {
		g.Fatal("an anonymous client is admitted")
	}
	wantLogin(g.T, g.first, "ann", packet.ServerUnavailable)
	alert = g.first.AwaitAlert("config_lost.*lacewing.conf is (missing or empty|not in use).*the plugin auth_username")
	g.wantNoneLost(g.first, func(r guardRow) bool { return strings.Contains(alert, r.key) })
	return alert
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

// The rows are the declared guards, and the columns are the ways to lose them. In each cell, the restriction holds, the node serves
// nobody, or an alert names the key of a listener.
func TestNoGuardIsLostSilently(t *testing.T) {
	for name, column := range map[string]func(guardsTest){
		"missing file": loseFile, "empty file": emptyFile, "unreadable file": breakFile,
		"new member": addMember, "deleted listener": deleteListener, "stopped apply": stopApply,
		"masked loss": maskLoss, "emptied ACL file": emptyACLFile, "accepted loss": acceptLoss, "failed start": failStart,
		"new member without rules": addMemberWithoutRules, "only comments": commentOut, "lost flags": loseFlags,
		"both files": loseBothFiles,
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
	g.rows = slices.DeleteFunc(g.rows, func(r guardRow) bool { return r.key == config.ACLFileKey })
	file := g.first.File
	restart := func(file string) {
		g.first.File = file
		g.Restart(g.first)
	}
	restart("")
	restart("") // the first closed start must not forget the file
	g.wantClosed()
	heir := g.Nodes[1]
	g.Start(heir)
	time.Sleep(30 * time.Second) // simulated
	if heir.Admits("anonymous") {
		g.Error("a new member has taken the defaults from a node that has lost its file")
	}
	heir.MustCtl("cluster", "leave", "--now")

	restart(file)
	g.first.AwaitProbe("/readyz", "ok")
	restart("")
	accept := regexp.MustCompile(`lacewing ctl (config set [^"]+)`).FindStringSubmatch(g.wantClosed())
	g.first.MustCtl(strings.Fields(accept[1])...)
	g.first.AwaitProbe("/readyz", "ok")
	g.first.AwaitNoAlert("config_lost")

	restart(file)
	restart("")
	g.wantClosed() // the code has been used up
	for _, r := range g.rows {
		g.first.Set(r.key + "=" + r.strict)
	}
	g.first.Set("plugins.loaded=dashboard,auth_username")
	restart("")
	g.first.AwaitProbe("/readyz", "ok")
}

func emptyFile(g guardsTest) {
	testkit.WriteFile(g, g.first.File, []byte("\ufeff \r\n\r\n"))
	g.first.WantCtl("is missing or empty", "reload", "configuration")
	g.wantNoneLost(g.first, nil)
	g.Restart(g.first)
	g.wantClosed()
}

// A file that still has comments has been edited, unless it is another file.
func commentOut(g guardsTest) {
	g.importRules()
	g.rows = slices.DeleteFunc(g.rows, func(r guardRow) bool { return r.key == config.ACLFileKey })
	file, text := g.first.File, []byte("\ufeff# mqtt.allow_anonymous = false\r\n\r\n")
	g.first.File = testkit.WriteFile(g, filepath.Join(g.TempDir(), "lacewing.conf"), text)
	g.Restart(g.first)
	g.wantClosed()
	g.first.File = testkit.WriteFile(g, file, text)
	installed := time.Unix(1, 0) // as if a missing mount had uncovered the packaged file
	testkit.Must(g, os.Chtimes(file, installed, installed))
	g.Restart(g.first)
	if alert := g.wantClosed(); !strings.Contains(alert, "restore the file and restart the node") {
		g.Errorf("the alert does not say to restore the file: %s", alert)
	}
	testkit.WriteFile(g, file, text)
	g.Restart(g.first)
	g.first.AwaitProbe("/readyz", "ok")
	g.wantWarning("mqtt.allow_anonymous")
}

// Flags that are gone close no node, but are reported like an edit.
func loseFlags(g guardsTest) {
	g.importRules()
	g.first.File = ""
	names, set := []string{"the plugin auth_username"}, g.first.Set
	for _, r := range g.rows {
		set(r.key + "=" + r.strict)
		if r.strict != g.first.Running().Config().Table().Defaults().Text(r.key) {
			names = append(names, r.key)
		}
	}
	set("plugins.loaded=dashboard,auth_username")
	g.Restart(g.first)
	g.first.AwaitProbe("/readyz", "ok")
	if g.first.HasLogged("no longer restricts access") {
		g.Error("moving the settings into flags causes a warning")
	}
	for _, r := range g.rows {
		set(r.key + "=")
	}
	set("plugins.loaded=")
	g.Restart(g.first)
	g.first.AwaitProbe("/readyz", "ok")
	g.wantWarning(names...)
}

// wantWarning expects that the first node reports the end of each restriction.
func (g guardsTest) wantWarning(names ...string) {
	g.Helper()
	for _, name := range names {
		warning := regexp.MustCompile("no longer restricts access.*" + name)
		testkit.Eventually(g, "a warning names "+name, func() bool { return warning.MatchString(g.first.Log.String()) })
	}
}

// A runtime value makes up for the file until somebody removes it.
func maskLoss(g guardsTest) {
	const key = "mqtt.allow_anonymous"
	testkit.WriteFile(g, g.first.File, []byte(key+" = false\n"))
	g.importRules()
	g.Restart(g.first)
	if !g.first.HasLogged("no longer restricts access") {
		g.Error("the edit of the file was not logged")
	}
	g.first.MustCtl("config", "set", key, "false")
	g.first.File = ""
	g.Restart(g.first)
	g.first.AwaitProbe("/readyz", "ok")
	g.first.MustCtl("config", "unset", key)
	if g.first.Admits("anonymous") {
		g.Error("an anonymous client is admitted")
	}
}

// importRules keeps a lost ACL file from closing the node.
func (g guardsTest) importRules() {
	g.first.MustCtl("acl", "import", g.first.Running().Config().Path(config.ACLFileKey))
}

var lossCode = regexp.MustCompile(config.AcceptLossKey + `=([0-9a-f]{8})`)

func acceptLoss(g guardsTest) {
	g.importRules()
	restrict := func() {
		testkit.WriteFile(g, g.first.File, []byte("mqtt.allow_anonymous = false\n"))
		g.Restart(g.first)
		g.first.AwaitProbe("/readyz", "ok")
		testkit.WriteFile(g, g.first.File, []byte(config.AcceptLossKey+" = wrong\n"))
	}
	restrict()
	refusal, _ := g.first.Ctl("reload", "configuration") // the error is in the output
	code := lossCode.FindStringSubmatch(refusal)
	if code == nil {
		g.Fatalf("the reload names no code: %s", refusal)
	}
	g.first.WantCtl("does not match", "config", "set", config.AcceptLossKey, "00000000")
	if out := g.first.MustCtl("config", "set", "--node", g.first.Name, config.AcceptLossKey, code[1]); strings.Contains(out, "does not match") {
		g.Errorf("the printed code causes a warning: %s", out)
	}
	g.first.MustCtl("reload", "configuration")
	if !g.first.Admits("anonymous") {
		g.Error("the accepted reload has no effect")
	}

	restrict()
	g.Restart(g.first)
	g.first.Set(lossCode.FindString(g.first.AwaitAlert("config_lost")))
	g.Restart(g.first)
	g.first.AwaitProbe("/readyz", "ok")
}

// One message names the configuration file and the ACL file, and its code accepts both. A code that was shown for less does not.
func loseBothFiles(g guardsTest) {
	n, file := g.first, g.first.File
	rules := filepath.Join(filepath.Dir(file), "acl.conf")
	restrict := func() {
		testkit.WriteFile(g, rules, []byte("{deny, all}."))
		n.File = testkit.WriteFile(g, file, []byte("mqtt.allow_anonymous = false\n"))
		g.Restart(n)
		n.AwaitProbe("/readyz", "ok")
		n.MustCtl("acl", "reload") // it returns when the use of the file is recorded
	}
	accept := func(alert string) {
		n.MustCtl("config", "set", config.AcceptLossKey, lossCode.FindStringSubmatch(alert)[1])
	}
	for _, lose := range []func(){
		func() { n.File = "" },
		func() { testkit.WriteFile(g, file, nil); testkit.WriteFile(g, rules, nil) },
	} {
		restrict()
		lose()
		g.Restart(n)
		alert := n.AwaitAlert("config_lost.*mqtt.allow_anonymous.*without the ACL file")
		n.AwaitNoAlert("acl_file_missing")
		accept(alert)
		n.AwaitProbe("/readyz", "ok")
		time.Sleep(time.Second) // simulated
		g.Restart(n)
		n.AwaitProbe("/readyz", "ok")
	}

	restrict()
	testkit.WriteFile(g, file, nil)
	g.Restart(n)
	alert := n.AwaitAlert("config_lost")
	testkit.Must(g, os.Remove(rules))
	g.Restart(n)
	accept(alert)
	n.AwaitProbe("/readyz", "no ACL file")
}

func failStart(g guardsTest) {
	g.importRules()
	g.Terminate(g.first)
	g.AwaitExit(g.first)
	testkit.WriteFile(g, g.first.File, []byte("listener.tcp.a = 127.0.0.1:2000\nlistener.tcp.b = 127.0.0.2:2000\n")) // a simulated machine has one address
	g.Start(g.first)
	if code := g.AwaitExit(g.first); code != node.ExitListen {
		g.Fatalf("got the exit code %d, want that of a listener", code)
	}
	g.first.File = ""
	g.Start(g.first)
	g.first.AwaitAlert("config_lost")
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
