package sparkplug

import (
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbtopic"
)

const root = "$sparkplug/certificates/"

func start(t *testing.T, o engine.RetainerOptions) (*plugintest.Broker, *plugintest.Client) {
	b := plugintest.Start(t, Descriptor(), "mqtt.allow_anonymous=true")
	testkit.Must(t, b.Engine.EnableRetainer(o))
	return b, b.Connect(plugintest.Anonymous("edge"))
}

// TestAwareServer covers the requirements tck-id-conformance-mqtt-aware-store, -nbirth-mqtt-topic, -nbirth-mqtt-retain,
// -dbirth-mqtt-topic and -dbirth-mqtt-retain of Sparkplug 3.0.
func TestAwareServer(t *testing.T) {
	b, edge := start(t, engine.RetainerOptions{})
	live := b.Connect(plugintest.Anonymous("live"))
	live.Subscribe("$sparkplug/#")
	for _, name := range []string{"spBv1.0/g/NBIRTH/e", "spBv1.0/g/DBIRTH/e/d"} {
		for _, payload := range []string{"first", "second"} {
			edge.Publish(name, payload, false)
			live.Want(root+name, payload)
		}
		edge.Publish(strings.Replace(name, "BIRTH", "DEATH", 1), "death", false)
		late := b.Connect(plugintest.Anonymous("late"))
		late.Subscribe(root + name)
		if m := late.Message(); string(m.Payload) != "second" || !m.Retain || b.Engine.RetainedOf(name) != nil {
			t.Errorf("%s: got %+v, want the last birth, retained only as a certificate", name, m)
		}
	}
	for _, name := range []string{"spBv1.0/g/NDATA/e", "spBv1.0/g/NBIRTH/e/d", "spBv1.0/g/DBIRTH/e", "spAv1.0/g/NBIRTH/e"} {
		edge.Publish(name, "no birth", false)
	}
	live.WantNothing("only births have certificates")
}

func TestPrefixStaysInFront(t *testing.T) {
	b, _ := start(t, engine.RetainerOptions{})
	for _, prefix := range []string{"site/", "$tenant/acme/", "$tenant/acme/site/"} {
		_, err := b.Engine.Publish(&engine.Message{Topic: prefix + "spBv1.0/g/NBIRTH/e", Payload: []byte("birth")})
		if err != nil || b.Engine.RetainedOf(prefix+root+"spBv1.0/g/NBIRTH/e") == nil {
			t.Errorf("%s has no certificate: %v", prefix, err)
		}
	}
	if _, total := b.Engine.Retained(0, 0); total != 3 {
		t.Errorf("got %d retained messages, want 3", total)
	}
}

func TestClientsCannotForgeCertificates(t *testing.T) {
	_, edge := start(t, engine.RetainerOptions{})
	for _, prefix := range []string{"", "site/"} {
		if code := edge.Publish(prefix+root+"spBv1.0/g/NBIRTH/e", "forged", true); code != packet.NotAuthorized {
			t.Errorf("%q: got %v", prefix, code)
		}
	}
}

// onlyGroup lets clients subscribe to the Sparkplug topics of one group, and to all other topics.
type onlyGroup string

func (g onlyGroup) Authorize(_ *engine.ClientInfo, action engine.Action, filter string) engine.Verdict {
	if rest, ok := strings.CutPrefix(filter, "spBv1.0/"); ok && action == engine.ActionSubscribe && !strings.HasPrefix(rest, string(g)+"/") {
		return engine.Deny
	}
	return engine.Allow
}

func TestCertificatesNeedAccessToTheBirths(t *testing.T) {
	b, edge := start(t, engine.RetainerOptions{})
	remove := b.Engine.AddAuthorizer("test", 0, onlyGroup("mine"))
	host := b.Connect(plugintest.Anonymous("host"))
	for filter, allowed := range map[string]bool{
		root + "spBv1.0/mine/#": true, root + "spBv1.0/other/NBIRTH/e": false, "$sparkplug/#": false, "$sparkplug/doubts/#": false, "$share/s/$sparkplug/+/+/other/#": false,
	} {
		if code := host.Subscribe(filter); code.Failed() == allowed {
			t.Errorf("%s: got %v", filter, code)
		}
	}
	edge.Publish("spBv1.0/mine/NBIRTH/e", "birth", false)
	host.Want(root+"spBv1.0/mine/NBIRTH/e", "birth")

	remove()
	b.Engine.AddAuthorizer("test", 0, onlyGroup("other"))
	b.Engine.ReviseAccess(onlyGroup("other"), b.Now())
	testkit.Must(t, b.Engine.RecheckSubscriptions(t.Context()))
	if n := b.Engine.Revocations().Subscriptions; n != 1 {
		t.Errorf("%d subscriptions were revoked, want the one to the certificates", n)
	}
}

func TestRefusedBirthRemovesTheOldCertificate(t *testing.T) {
	for name, restrict := range map[string]func(*engine.Engine){
		"size":        func(e *engine.Engine) { testkit.Must(t, e.EnableRetainer(engine.RetainerOptions{MaxPayload: 5})) },
		"no retainer": (*engine.Engine).DisableRetainer,
	} {
		b, edge := start(t, engine.RetainerOptions{})
		edge.Publish("spBv1.0/g/NBIRTH/e", "old", false)
		restrict(b.Engine)
		if code := edge.Publish("spBv1.0/g/NBIRTH/e", "a larger birth", false); code.Failed() {
			t.Errorf("%s: the birth itself got %v", name, code)
		}
		alarmed := slices.ContainsFunc(b.Engine.Alarms().List(), func(a engine.Alarm) bool { return a.ID == alarm.SparkplugBirthRefused.ID() })
		if old := b.Engine.RetainedOf(root + "spBv1.0/g/NBIRTH/e"); old != nil || !alarmed {
			t.Errorf("%s: got the certificate %v, and alarmed is %t", name, old, alarmed)
		}
	}
}

// The hook answers as the engine does while it lacks the subscriptions of its cluster.
func TestBirthIsStoredWhileTheNodeCatchesUp(t *testing.T) {
	b, edge := start(t, engine.RetainerOptions{})
	b.Engine.AddHooks("catching up", engine.Hooks{Publish: func(m *engine.Message) (bool, packet.ReasonCode) {
		if m.Inside && m.QoS > 0 {
			return false, packet.ServerUnavailable
		}
		return false, packet.Success
	}})
	edge.Publish("spBv1.0/g/NBIRTH/e", "birth", false)
	if m := b.Engine.RetainedOf(root + "spBv1.0/g/NBIRTH/e"); m == nil || string(m.Payload) != "birth" {
		t.Errorf("got the certificate %v", m)
	}
}

func TestOrdinaryFiltersImplyNothing(t *testing.T) {
	for _, filter := range []string{"#", "+/+/+/+/+/+", "spBv1.0/+/+/#", "spBv1.0/+/DDATA/+/+", "plant/+/+/temp", "site/+/+/+/alarms/#", "acme/+/+/+/+/+/oee", "$SYS/+/+/+/x/#", "$tenant/a/+/+/+/x/#"} {
		if got := birthFilters(filter); got != nil {
			t.Errorf("%s implies %q", filter, got)
		}
	}
}

func TestWildcardsDoNotReceiveCertificates(t *testing.T) {
	b, edge := start(t, engine.RetainerOptions{})
	const filter, birth = "site/+/+/+/alarms/#", "spBv1.0/alarms/NBIRTH/e"
	host := b.Connect(plugintest.Anonymous("host"))
	host.Subscribe(filter)
	host.Subscribe("$share/s/" + filter)
	edge.Publish("site/"+birth, "birth", false)
	host.Subscribe(filter)
	host.WantNothing("the filter has not been checked for access to the birth")
	host.Subscribe("site/$sparkplug/+/+/alarms/#")
	host.Want("site/"+root+birth, "birth")
}

// FuzzBirthFilters checks that whoever can read a certificate has been checked for a filter that matches its birth.
func FuzzBirthFilters(f *testing.F) {
	for _, filter := range []string{"$sparkplug/#", "a/+/certificates/#", "a/+/+/+/+/+/+", "a/+/+/+/+/+/#", "+/+/+/+/g/DBIRTH/+/+", "a/+/+/#", "$tenant/a/$sparkplug/+/#"} {
		for _, name := range []string{"spBv1.0/g/NBIRTH/e", "a/spBv1.0/g/NBIRTH/e", "a/spBv1.0/g/DBIRTH/e/d", "$tenant/a/spBv1.0/g/NBIRTH/e"} {
			f.Add(filter, name)
		}
	}
	f.Fuzz(func(t *testing.T, filter, name string) {
		birth, ok := spbtopic.Parse(name)
		if !ok || !birth.IsBirth() || !spbtopic.MayHaveCertificates(birth.Prefix) || !topic.ValidName(name) || !topic.ValidFilter(filter) || !topic.Match(filter, birth.Certificate()) {
			return
		}
		if !topic.Hidden(filter, birth.Certificate()) && !slices.ContainsFunc(append(birthFilters(filter), filter), func(checked string) bool { return topic.Match(checked, name) }) {
			t.Errorf("%s matches the certificate of %s, but implies only %q", filter, name, birthFilters(filter))
		}
	})
}
