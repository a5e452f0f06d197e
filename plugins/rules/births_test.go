package rules

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbtopic"
	"github.com/lacewing-mqtt/lacewing/plugins/sparkplug"
)

func varintField(number protowire.Number, n int64) string {
	return string(protowire.AppendVarint(protowire.AppendTag(nil, number, protowire.VarintType), uint64(n)))
}

func textField(number protowire.Number, text string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), text))
}

func bdSeq(n int64) string {
	return textField(2, textField(1, "bdSeq")+varintField(4, 4)+varintField(11, n))
}

// declared returns a metric that gives an Int32 the alias 1.
func declared(name string) string {
	return textField(2, textField(1, name)+varintField(2, 1)+varintField(4, 3))
}

// minusTwelve has the fields of a sample for that alias.
var minusTwelve = varintField(2, 1) + varintField(10, 1<<32-12)

// plant is a broker with the plugin sparkplug, a stream, and a rule that reports how it has decoded each DDATA.
type plant struct {
	*bench
	rules         *Engine
	stopSparkplug func()
	from          string
	decoded       []string
}

func startPlant(t *testing.T, settings ...string) *plant {
	p := &plant{rules: new(Engine), bench: &bench{t: t}}
	p.Broker = plugintest.StartWithStore(t, store.NewMemory(true), sparkplugDescriptor(p.rules), append(settings, "mqtt.allow_anonymous=true",
		`rule.r.sql=FOREACH spb_samples(payload) AS m DO [m.name, m.value, m.raw.value, m.raw.reason] AS v FROM "spBv1.0/+/DDATA/#"`,
		"rule.r.republish.topic=out", "rule.r.republish.payload=${v}")...)
	t.Cleanup(outbox.Go(func(ctx context.Context) { _ = p.Engine.Run(ctx) })) // it ends with the context
	testkit.Must(t, p.Engine.EnableRetainer(engine.RetainerOptions{}))
	testkit.Must(t, p.Engine.Streams().Define([]engine.StreamDefinition{{Name: "s", Filters: []string{"spBv1.0/#"}}}))
	_, err := p.Engine.Streams().Ensure(t.Context(), "s")
	testkit.Must(t, err)
	p.stopSparkplug = p.addPlugin(sparkplug.Descriptor())
	p.sub = p.Connect(plugintest.Anonymous("sub"))
	p.sub.Subscribe("out")
	return p
}

// publish publishes as a bridge does.
func (p *plant) publish(name, payload string, retain bool) {
	_, err := p.Engine.PublishStored(p.t.Context(), &engine.Message{Topic: name, Payload: []byte(payload), QoS: 1, Retain: retain, From: p.from})
	testkit.Must(p.t, err)
}

func (p *plant) send(name string, seq int64, metrics string) {
	p.publish("spBv1.0/g/"+name, metrics+varintField(3, seq), false)
}

func (p *plant) beBorn(session int64, name string) {
	p.send("NBIRTH/e", 0, varintField(1, session)+bdSeq(session))
	p.send("DBIRTH/e/d", 1, varintField(1, session)+declared(name))
}

// want sends a DDATA. result is the name of its metric, or the reason why that is unknown.
func (p *plant) want(seq int64, result any) {
	p.t.Helper()
	row := fmt.Sprintf(`[%q,-12,null,null]`, result)
	if _, unknown := result.(error); unknown {
		row = fmt.Sprintf(`[null,null,4294967284,%q]`, result)
	}
	p.send("DDATA/e/d", seq, textField(2, minusTwelve))
	p.sub.Want("out", row)
	p.decoded = append(p.decoded, row)
}

func TestMessagesAreDecodedWithTheBirthOfTheirSession(t *testing.T) {
	p := startPlant(t)
	p.want(7, errNoNodeBirth)
	if alarms := fmt.Sprint(p.Engine.Alarms().List()); !strings.Contains(alarms, `edge node "g/e"`) {
		t.Errorf("no alarm names the edge node: %s", alarms)
	}
	p.Pass(time.Second)
	p.beBorn(1, "Temp")
	p.want(2, "Temp")
	p.want(2, "Temp") // a duplicate
	p.send("NDEATH/e", 0, bdSeq(0))
	p.send("NDEATH/e", 0, textField(2, varintField(2, 9)+varintField(11, 0))) // with an alias
	p.send("NCMD/e", 99, "")
	p.want(3, "Temp")
	p.send("NDEATH/e", 0, bdSeq(1))
	p.want(4, errDead)
	p.beBorn(1, "Temp")
	p.want(2, "Temp")
	p.want(4, errGap)
	p.want(5, errGap)
	p.beBorn(1, "Temp")
	p.want(1, errGap) // another payload with the same number
	p.beBorn(1, "Temp")
	p.send("NDEATH/e", 0, bdSeq(2))
	p.want(2, errDead)

	// A bridge reconnects, and the numbers continue by chance.
	for i, result := range []any{"Temp", errGap} {
		bridge, err := outbox.Attach(t.Context(), p.Engine.Outbox("bridge"), 1)
		testkit.Must(t, err)
		p.from = p.Engine.Outbox("bridge").ClientID()
		if i == 0 {
			p.beBorn(1, "Temp")
		}
		p.want(int64(2+i), result)
		bridge.Close()
		p.Pass(time.Second)
	}
	p.send("NBIRTH/e", 255, varintField(1, 2))
	p.want(0, errNoDeviceBirth)
	p.beBorn(3, "Flow")
	p.want(2, "Flow")
	p.send("DBIRTH/e/d", 3, varintField(1, 2)+declared("Load")) // the device has a slower clock
	p.Pass(time.Second)
	p.want(4, "Load")

	r := p.rules.current.Load().rules["r"]
	batch, err := p.Engine.Streams().Read(t.Context(), "s", engine.StreamQuery{Filters: r.statement.Filters})
	if err != nil || len(batch.Messages) != len(p.decoded) {
		t.Fatalf("got %d messages, %v", len(batch.Messages), err)
	}
	for i, m := range slices.Backward(batch.Messages) {
		var x execution
		x.setRecorded(p.rules, r, &m.Message, Place{"s", batch.ID, m.Offset})
		rows, err := x.evaluator.Run(r.statement)
		for errors.Is(err, ErrBirthsPending) { // the machine is busy
			rows, err = x.evaluator.Run(r.statement)
		}
		testkit.Must(t, err)
		if got := rows[0].Member("v").Text(); got != p.decoded[i] {
			t.Errorf("offset %d: the stream gives %s, and the live message gave %s", m.Offset, got, p.decoded[i])
		}
	}
}

func TestUnreadableDoubtDistrustsTheBirth(t *testing.T) {
	p := startPlant(t)
	edge, _ := spbtopic.Parse("spBv1.0/g/NBIRTH/e")
	for _, record := range []string{`{"birth":`, `{"gap":"soon"}`, `null`} {
		p.beBorn(1, "Temp")
		p.want(2, "Temp")
		testkit.Must(t, p.Engine.Retain(&engine.Message{Topic: edge.Doubt(), Payload: []byte(record)}))
		p.want(3, errUnreadable)
		p.want(9, errUnreadable) // a gap does not replace the record
	}
}

func TestCertificatesFromABridge(t *testing.T) {
	p := startPlant(t)
	fetch := func() {
		p.publish("$sparkplug/certificates/spBv1.0/g/DBIRTH/e/d", varintField(1, 6)+declared("Temp"), true)
		p.Pass(time.Second)
		p.publish("$sparkplug/certificates/spBv1.0/g/NBIRTH/e", varintField(1, 5), true)
	}
	fetch()
	p.want(77, "Temp")
	p.stopSparkplug()
	p.addPlugin(sparkplug.Descriptor())
	p.want(90, errGap)
	fetch()
	p.want(95, "Temp")
}

func TestRebirthIsRequested(t *testing.T) {
	p := startPlant(t, rebirthKey+"=on", checkSeqKey+"=off")
	edge := p.Connect(plugintest.Anonymous("edge"))
	edge.Subscribe("spBv1.0/g/NCMD/e")
	p.beBorn(1, "Temp")
	p.want(9, "Temp")
	edge.WantNothing("gaps are ignored")
	p.send("NDEATH/e", 0, "")
	p.want(10, errDead)
	if d, _ := p.rules.Decode("spBv1.0/g/NCMD/e", edge.Message().Payload, p.Now(), Place{}); string(d.Values) != `{"Node Control/Rebirth":true}` {
		t.Errorf("got %s, %v", d.Values, d.Err)
	}
}

func TestEachSampleHasItsOwnTime(t *testing.T) {
	b := start(t)
	sample := func(age time.Duration, n int64) string {
		return textField(2, textField(1, "t")+varintField(3, b.Now().Add(-age).UnixMilli())+varintField(4, 3)+varintField(10, n))
	}
	samples := sample(time.Hour, 900) + sample(time.Hour, 2) + sample(-time.Hour, 3)
	for payload, form := range map[string]string{
		samples: `{"t":%d}`, textField(2, textField(1, "M")+varintField(4, 19)+textField(18, samples)): `{"M":{"metrics":{"t":%d}}}`,
	} {
		d, _ := b.engine().Decode("spBv1.0/g/NDATA/e", []byte(payload), b.Now(), Place{})
		got := d.Warning
		for _, s := range d.Samples {
			got += fmt.Sprintf("%v %s ", b.Now().Sub(s.At), s.Values)
		}
		if want := fmt.Sprintf("1h0m0s "+form+" 1h0m0s "+form+" 0s "+form+" ", 900, 2, 3); got != want {
			t.Errorf("got %s, %v, want %s", got, d.Err, want)
		}
	}
}
