package node_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// verdictWorld is a node with random bans, rules, limits and sessions.
type verdictWorld struct {
	*testing.T
	r     *rand.Rand
	n     *node.Node
	rules string
}

var (
	verdictUsers   = []string{"u1", "u2", "u3"}
	verdictIDs     = []string{"c1", "c2", "c3", "c4", "c5", "c6", strings.Repeat("c", 30)}
	verdictTopics  = []string{"a", "a/b", "a/b/c", "b", "u1/x", "u2/x"}
	verdictFilters = append([]string{"#", "a/#", "+/b", "+/#", "+/x"}, verdictTopics...)
)

func (w verdictWorld) pick(from ...string) string { return from[w.r.IntN(len(from))] }

func (w verdictWorld) post(status int, path string, body object) object {
	w.Helper()
	out, _ := expect(w.T, w.n, status, "POST", "/api/lacewing/v1/"+path, body).(object)
	return out
}

func newVerdictWorld(t *testing.T, seed uint64, isWide bool) verdictWorld {
	w := verdictWorld{T: t, r: rand.New(rand.NewPCG(seed, 1)), rules: `{allow, all, subscribe, ["end"]}.` + "\n"}
	w.n = start(t, map[string]string{
		"zone.external.max_topic_levels": w.pick("0", "2"), "zone.external.max_clientid_len": w.pick("25", "100"),
		"zone.external.max_packet_size": w.pick("300", "1MB"), "zone.external.enable_ban": w.pick("on", "on", "off"),
		"zone.external.wildcard_subscription": w.pick("true", "true", "false"), "zone.external.shared_subscription": w.pick("true", "false"),
		"zone.external.retain_available": w.pick("true", "true", "false"), "retainer.max_retained_messages": w.pick("0", "1"),
		"zone.external.acl_wide_filters": strconv.FormatBool(isWide),
	})
	plugin(t, w.n, "emqx_auth_username", "load")
	for _, name := range verdictUsers {
		w.post(204, "device_users", object{"name": name, "password": "right"})
	}
	for range 1 + w.r.IntN(4) {
		who := w.pick("all", `{user, "`+w.pick(verdictUsers...)+`"}`, `{client, "`+w.pick(verdictIDs...)+`"}`)
		w.rules += fmt.Sprintf("{%s, %s, %s, [%q]}.\n", w.pick("allow", "deny"), who, w.pick("publish", "subscribe", "pubsub"), w.pick(append(verdictFilters, "%u/#")...))
	}
	if isWide {
		w.rules += `{allow, all, publish, ["#"]}. {allow, all, subscribe, ["a/+", "%u/#"]}. ` + w.pick("", "{deny, all}.")
	} else {
		w.rules += w.pick("{allow, all}.", "{allow, all}.", `{allow, all, pubsub, ["a/#"]}.`)
	}
	lacewingAPI(t, w.n, 200, "PUT", "acl", object{"text": w.rules})
	w.post(200, "bans", object{"type": "client_id", "value": w.pick(verdictIDs...)})
	w.post(200, "bans", object{"type": "username", "value": w.pick("u1", "nobody")})
	w.post(200, "bans", object{"type": "ip_address", "value": w.pick("127.0.0.0/8", "10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4", "10.0.0.0/8")})
	return w
}

// logIn connects a random client, which subscribes to a random filter, and compares both results with those of the test of access.
// It returns nil if the client is refused.
func (w verdictWorld) logIn(id string, counts map[string]int) *client {
	user, password, filter := verdictUsers[int(id[1])%len(verdictUsers)], "right", w.pick("", "", "", "$share/g/")+w.pick(verdictFilters...)
	switch w.r.IntN(12) {
	case 0:
		password = "wrong"
	case 1:
		user = w.pick(verdictUsers...) // the session may belong to another user
	}
	said := w.post(200, "auth/test", object{"client_id": id, "username": user, "password": password, "topic": filter})
	c, err := dial(w.T, w.n, id, credentials(user, password), func(c *packet.Connect) {
		c.Version, c.CleanStart, c.SessionExpiry, c.MaximumPacketSize = packet.V5, true, 1000, []uint32{0, 150}[w.r.IntN(2)]
	})
	if counts[fmt.Sprint("login ", err == nil)]++; said["allowed"] != (err == nil) {
		w.Fatalf("the login of %s as %s: got %v, but the test said %v", id, user, err, said)
	}
	if err != nil {
		return nil
	}
	err = c.Subscribe(filter, 1)
	if counts[fmt.Sprint("subscribe ", err == nil)]++; said["subscribe"].(object)["allowed"] != (err == nil) {
		w.Fatalf("the subscription of %s as %s to %s: got %v, but the test said %v\n%s", id, user, filter, err, said, w.rules)
	}
	counts[fmt.Sprint("parts ", said["subscribe"].(object)["parts"] != nil)]++
	if strings.ContainsAny(filter, "+#") && said["publish"].(object)["allowed"] == true {
		w.Fatalf("the test allows publishing to %s", filter)
	}
	return c
}

// receives reports whether a client has been sent a payload. A later message on the topic end shows that nothing else is under way.
func (w verdictWorld) receives(c *client, payload string) (got bool) {
	w.post(200, "publish", object{"topic": "end", "qos": 1, "payload": "end " + payload[:4]})
	for {
		switch m := c.message(w.T); string(m.Payload) {
		case payload:
			got = true
		case "end " + payload[:4]:
			return got
		}
	}
}

// TestVerdictsAgreeWithClients compares the test of access and the explanation of a message with what real clients then see.
func TestVerdictsAgreeWithClients(t *testing.T) {
	t.Parallel()
	counts := map[string]int{}
	for seed := range uint64(20) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			w := newVerdictWorld(t, seed, seed >= 12)
			for round := range 15 {
				ids := w.r.Perm(len(verdictIDs))
				from, to := verdictIDs[ids[0]], verdictIDs[ids[1]]
				publisher, receiver := w.logIn(from, counts), w.logIn(to, counts)
				if publisher == nil || receiver == nil {
					continue
				}
				receiver.subscribe(t, "end", 1)
				for i, name := range verdictTopics {
					retain := w.r.IntN(6) == 0
					payload := fmt.Sprintf("%02d%02d", round, i) + strings.Repeat("x", []int{0, 0, 0, 0, 200, 400}[w.r.IntN(6)])
					said := w.post(200, "explain", object{"topic": name, "publisher": from, "receiver": to, "qos": 1, "retain": retain, "size": len(payload)})
					err := publisher.Publish(name, 1, retain, payload)
					got := w.receives(receiver, payload)
					if counts[fmt.Sprint("delivery ", got)]++; said["arrives"] != "unsure" && got != (said["arrives"] == "yes") {
						t.Fatalf("%d bytes from %s to %s on %s: delivered is %t (%v), but the explanation is %v\n%s", len(payload), from, to, name, got, err, said, w.rules)
					}
					if err != nil { // the publisher may have been disconnected
						break
					}
				}
				testkit.Must(t, receiver.Close())
				awaitText(t, w.n, "clients/"+to, "connected:false")
			}
		})
	}
	for _, kind := range []string{"login", "subscribe", "parts", "delivery"} {
		if counts[kind+" true"] < 5 || counts[kind+" false"] < 5 {
			t.Errorf("too few cases of %s: %v", kind, counts)
		}
	}
}
