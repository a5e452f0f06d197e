//go:build integration

package mosquitto

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var rounds = flag.Uint64("rounds", 6, "sets of random rules to compare with mosquitto")

// The users of random rules, with their client ids. Some names are levels of topics too.
var cast = [][2]string{{"", "anonymous"}, {"a", "b"}, {"b", "a"}, {"u1", "z"}, {"u2", "c2"}, {"u3", "c3"}}

// universe gives all valid filters of up to three of these levels, and those with $x in front.
func universe(levels ...string) (all []string) {
	for _, a := range append(levels, "$x") {
		all = append(all, a)
		for _, b := range levels {
			all = append(all, a+"/"+b)
			for _, c := range levels {
				all = append(all, a+"/"+b+"/"+c)
			}
		}
	}
	return slices.DeleteFunc(all, func(s string) bool { return !topic.ValidFilter(s) })
}

type dice struct{ *rand.Rand }

func (d dice) pick(words ...string) string { return words[d.IntN(len(words))] }

func (d dice) filter(names ...string) string {
	levels := append(names, "a", "b", "+")
	first := d.pick(append(levels, "$x")...)
	return d.pick("#", first, first+"/#", first+"/#", first+"/"+d.pick(levels...), first+"/"+d.pick(levels...)+d.pick("/#", "/a", "/+"))
}

// secret is the hash of the password of all clients.
func secret(t *testing.T) string {
	_, rest, _ := strings.Cut(sample(t, "passwd"), "seven:")
	return strings.Fields(rest)[0]
}

func TestACLFileLikeMosquitto(t *testing.T) {
	for seed := range *rounds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			d := dice{rand.New(rand.NewPCG(seed, 1))}
			access := []string{"read", "write", "readwrite", "", "deny", "deny"}
			if seed%4 == 0 {
				access = access[:4]
			}
			rules, passwords := "", "all:"+secret(t)+"\n"
			for _, who := range cast {
				if who[0] != "" {
					rules += "user " + who[0] + "\n"
					passwords += who[0] + ":" + secret(t) + "\n"
				}
				for range d.IntN(6) {
					rules += "topic " + d.pick(access...) + " " + d.filter() + "\n"
				}
			}
			for range 3 {
				rules += "pattern " + d.pick(access...) + " " + d.filter("%c", "%u") + "\n"
			}
			compare(t, files{"rules": rules + "user all\ntopic #\ntopic $x/#\n", "passwd": passwords}, "acl_file rules\npassword_file passwd\n")
		})
	}
}

func TestDynsecLikeMosquitto(t *testing.T) {
	installed, err := filepath.Glob("/usr/lib/*/mosquitto_dynamic_security.so")
	testkit.Must(t, err)
	library := cmp.Or(os.Getenv("MOSQUITTO_DYNSEC"), cmp.Or(installed...))
	if library == "" {
		testkit.Missing(t, "mosquitto's plugin for dynamic security")
	}
	code, err := os.ReadFile(library)
	testkit.Must(t, err)
	for seed := range *rounds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			text := randomDynsec(t, dice{rand.New(rand.NewPCG(seed, 2))})
			if bytes.Contains(code, []byte("changeIndex")) { // as this release would write it
				text = `{"changeIndex":1,` + text[1:]
			}
			compare(t, files{"rules": text}, "plugin "+library+"\nplugin_opt_config_file rules\n")
		})
	}
}

func randomDynsec(t *testing.T, d dice) string {
	type object = map[string]any
	links := func(key string, names ...string) (list []object) {
		for _, i := range d.Perm(len(names))[:2] {
			list = append(list, object{key: names[i], "priority": d.IntN(2)})
		}
		return list
	}
	hash := strings.Split(secret(t), "$")
	client := func(name string, roles []object) object {
		return object{"username": name, "iterations": json.Number(hash[2]), "salt": hash[3], "password": hash[4], "roles": roles}
	}
	clients := []object{client("all", []object{{"rolename": "all"}})}
	roles := []object{{"rolename": "all", "acls": []object{
		{"acltype": "publishClientSend", "topic": "#", "allow": true}, {"acltype": "publishClientSend", "topic": "$x/#", "allow": true}}}}
	names := []string{"r1", "r2", "r3", "r4", "r5"}
	for _, name := range names {
		acls, seen := []object{}, map[string]bool{}
		for range 7 {
			kind, filter := d.pick("publishClientSend", "publishClientReceive", "subscribePattern", "subscribeLiteral"), d.filter()
			if !seen[kind+filter] {
				acls = append(acls, object{"acltype": kind, "topic": filter, "priority": d.IntN(3), "allow": d.IntN(3) > 0})
			}
			seen[kind+filter] = true
		}
		roles = append(roles, object{"rolename": name, "acls": acls})
	}
	for _, who := range cast[1:] {
		clients = append(clients, client(who[0], links("rolename", names...)))
	}
	var groups []object
	for _, name := range []string{"g2", "g1", "g3"} {
		groups = append(groups, object{"groupname": name, "roles": links("rolename", names...), "clients": links("username", "a", "b", "u1")})
	}
	text, err := json.Marshal(object{"clients": clients, "groups": groups, "roles": roles, "anonymousGroup": "g1", "defaultACLAccess": object{
		"publishClientSend": d.IntN(2) > 0, "publishClientReceive": d.IntN(2) > 0, "subscribe": d.IntN(2) > 0}})
	testkit.Must(t, err)
	return string(text)
}

// observed is what mosquitto has let a client do.
type observed struct{ published, subscribed, received map[string]bool }

func observe(b *broker, names, filters []string) (all []observed) {
	var clients []*client
	for _, who := range cast {
		c, o := b.connect(who[1], who[0]), observed{map[string]bool{}, map[string]bool{}, map[string]bool{}}
		for _, name := range names {
			o.published[name] = c.publish(name, "", packet.Publish{QoS: 1})
		}
		clients, all = append(clients, c), append(all, o)
	}
	for i, c := range clients {
		for _, filter := range filters {
			all[i].subscribed[filter] = c.subscribe(0, packet.Subscription{Filter: filter})
		}
	}
	source := b.connect("all", "all")
	for _, name := range names {
		source.publish(name, "", packet.Publish{QoS: 1})
	}
	for i, c := range clients {
		for _, m := range c.received() {
			all[i].received[string(m.Topic)] = true
		}
	}
	b.stop()
	return all
}

// compare demands that publishing is as in mosquitto, that no subscription brings more, be it new or imported, and
// that single topics are lost only where a row says so.
func compare(t *testing.T, f files, conf string) {
	dir, names, filters := tree(t, f), universe("a", "b", "z"), universe("a", "b", "z", "+", "#")
	all := observe(start(t, dir, conf+"allow_anonymous true\npersistence true\nmax_queued_messages 100000\n"), names, filters)
	inv := read(t, dir)
	rules, lossless := rulesOf(t, inv), counted(inv, inventory.Rules, inventory.Changed, "is stricter") == 0
	for i, o := range all {
		user, id := cast[i][0], cast[i][1]
		fail := func(what, filter string) {
			t.Helper()
			t.Fatalf("user %q, client %s: %s %s\n%s\n%s", user, id, what, filter, f["rules"], inv.Rules)
		}
		may := func(a engine.Action, s string) bool { return rules.Authorize(info(user, id), a, s) != engine.Deny }
		leaks := func(filter string) bool {
			return slices.ContainsFunc(names, func(name string) bool { return topic.Match(filter, name) && !o.received[name] })
		}
		imported := session(t, inv, id).Subscriptions
		for _, name := range names {
			if may(engine.ActionPublish, name) != o.published[name] {
				fail("another answer to a PUBLISH of", name)
			}
			if !o.subscribed[name] || !o.received[name] {
				continue
			}
			if lossless && !may(engine.ActionSubscribe, name) || !slices.Contains(imported, engine.Subscription{Filter: name}) {
				fail("has lost", name)
			}
		}
		o.subscribed["#"] = o.subscribed["#"] || o.subscribed["+/#"]      // the same topics
		withholds := inv.Settings["zone.external.acl_wide_filters"] != "" // TestStartLikeMosquitto compares the deliveries
		for _, filter := range filters {
			if may(engine.ActionSubscribe, filter) && (leaks(filter) && !(withholds && topic.HasWildcard(filter)) || !o.subscribed[filter]) {
				fail("gets more by", filter)
			}
		}
		for _, s := range imported {
			if leaks(s.Filter) {
				fail("gets more by the imported", s.Filter)
			}
		}
	}
}
