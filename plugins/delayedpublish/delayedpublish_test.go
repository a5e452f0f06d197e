package delayedpublish

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

func TestParse(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	for _, c := range []struct {
		topic, to string
		delay     time.Duration
		bad       bool
	}{
		{topic: "$delayed/15/a/b", to: "a/b", delay: 15 * time.Second},
		{topic: "$delayed/60//a/b", to: "/a/b", delay: time.Minute},
		{topic: "$delayed/0/a", to: "a"},
		{topic: "$delayed/1/$SYS/x", to: "$SYS/x", delay: time.Second},
		{topic: "$delayed/4294966/a", to: "a", delay: 4294966 * time.Second},
		{topic: "$delayed/1800000100/a", to: "a", delay: 100 * time.Second},
		{topic: "$delayed/1799999000/a", to: "a", delay: -1000 * time.Second}, // a time that is over: at once
		{topic: "$delayed/1804294968/a", bad: true},                           // too far ahead
		{topic: "$delayed/x/a", bad: true},
		{topic: "$delayed/-1/a", bad: true},
		{topic: "$delayed/99999999999999999999/a", bad: true},
		{topic: "$delayed/5", bad: true},
		{topic: "$delayed/5/", bad: true},
		{topic: "$delayed/5/a/#", bad: true},
	} {
		to, due, err := parse(c.topic, now)
		if c.bad {
			if !errors.Is(err, errDelay) {
				t.Errorf("%s: got %q %v %v, want an error", c.topic, to, due, err)
			}
			continue
		}
		if err != nil || to != c.to || due.Sub(now) != c.delay {
			t.Errorf("%s: got %q after %v, %v, want %q after %v", c.topic, to, due.Sub(now), err, c.to, c.delay)
		}
	}
}

// TestOrder publishes hours ahead, and looks each minute who has been published.
func TestOrder(t *testing.T) {
	b := plugintest.Start(t, Descriptor(), "delayed_publish.max_bytes=64")
	c := b.Connect(plugintest.Anonymous("c"))
	for _, filter := range []string{"late", "first", "hour", "hour2"} {
		c.Subscribe(filter)
	}
	for _, topic := range []string{"$delayed/7200/late", "$delayed/1/first", "$delayed/3600/hour", "$delayed/3600/hour2"} {
		if code := c.Publish(topic, "x", false); code != packet.Success {
			t.Fatalf("%s: got %v", topic, code)
		}
	}
	for topic, want := range map[string]packet.ReasonCode{"$delayed/1/large": packet.QuotaExceeded, "$delayed/x/a": packet.TopicNameInvalid} {
		if code := c.Publish(topic, strings.Repeat("x", 100), false); code != want {
			t.Errorf("%s: got %v, want %v", topic, code, want)
		}
	}
	if n, refused := b.Engine.Delayed(); n != 4 || refused != 1 {
		t.Errorf("got %d waiting and %d refused, want 4 and 1", n, refused)
	}
	c.WantNothing("no time has passed")
	b.Pass(time.Minute)
	c.Want("first", "x")
	b.Pass(58 * time.Minute)
	c.WantNothing("the hour is not over")
	b.Pass(time.Minute + time.Second)
	c.Want("hour", "x")
	c.Want("hour2", "x")
	b.Pass(time.Hour)
	c.Want("late", "x")
}
