package features

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestQueueOfAnUnloadedWebHook(t *testing.T) {
	t.Parallel()
	down := newReceiver(t, httptest.NewServer, func(string) int { return http.StatusServiceUnavailable })
	up := newReceiver(t, httptest.NewServer, nil)
	b := start(t, append(down.hook(published), "plugins.loaded=management,web_hook")...)
	say := func(payloads ...string) { connect(t, b.Address(), "a").Say("t/x", 1, payloads...) }
	unload := func(queued int) {
		t.Helper()
		succeedOn(t, b, "", "plugins", "unload", "web_hook")
		if c := b.row(); c.State != api.ConnectorRemoved || c.Queue != queued {
			t.Fatalf("got %+v, want a leftover queue of %d", c, queued)
		}
	}
	load := func(r *receiver) {
		t.Helper()
		succeedOn(t, b, "", "config", "set", "web.hook.api.url="+r.URL)
		succeedOn(t, b, "", "plugins", "load", "web_hook")
	}

	say("old 1", "old 2")
	unload(2)
	b.Restart()
	b.remoteControl = controlOf(t, b.Broker)
	load(up)
	say("new")
	up.want("new")
	b.wantDeadLetters("old 1", "old 2")
	testkit.Must(t, b.retryDeadLetters(api.DeadLetterSelection{All: new(true), ToNewDestination: true}))
	up.want("old 1", "old 2")

	b.awaitEmpty()
	b.act(api.ActionStop, "")
	say("same URL")
	unload(1)
	b.act(api.ActionReset, "")
	load(up)
	up.want("same URL")

	b.awaitEmpty()
	succeedOn(t, b, "", "config", "set", "web.hook.api.url="+down.URL)
	say("changed while running")
	succeedOn(t, b, "", "config", "set", "web.hook.api.url="+up.URL)
	up.want("changed while running")

	b.awaitEmpty()
	b.act(api.ActionStop, "")
	say("purged")
	unload(1)
	b.act(api.ActionPurge, "")
	if c := b.row(); c.Name != "" {
		t.Errorf("got %+v, want no connector", c)
	}
}

func TestWebHookWhoseRuleIsOffPostsNothing(t *testing.T) {
	t.Parallel()
	r := newReceiver(t, httptest.NewServer, nil)
	b := start(t, append(r.hook(published), "plugins.loaded=management,web_hook")...)
	succeedOn(t, b, "", "config", "set", "web.hook.rule.message.publish.1=off")
	c := connect(t, b.Address(), "a")
	c.Say("t/x", 1, "off")
	succeedOn(t, b, "", "config", "unset", "web.hook.rule.message.publish.1")
	c.Say("t/x", 1, "on")
	r.want("on")
}

func TestRemovingTheLastRuleOfAWebHookWarns(t *testing.T) {
	t.Parallel()
	const one, two = "web.hook.rule.message.publish.1", "web.hook.rule.client.connected.1"
	const rule = `={"action":"on_message_publish"}`
	r := newReceiver(t, httptest.NewServer, nil)
	plain := start(t, "web.hook.api.url="+r.URL, "plugins.loaded=management,web_hook")
	withFile := start(t, "web.hook.api.url="+r.URL, "plugins.loaded=management,web_hook", one+rule)
	for _, c := range []struct {
		node  anyNode
		args  string
		warns bool
	}{
		{plain, "set web.hook.timeout=3s", false},
		{plain, "set " + one + rule + " " + two + "=off", false},
		{plain, "unset " + two, false},
		{plain, "set --dry-run " + one + "=", true},
		{plain, "set " + one + "= " + two + "=off", false},
		{plain, "unset " + two, true},
		{withFile, "set " + one + "=off", false},
		{withFile, "unset " + one, false},
		{withFile, "set " + one + "=", true},
	} {
		var out testkit.Log
		err := executeOn(t.Context(), c.node.Target(), "", &out, &out, strings.Fields("config "+c.args)...)
		if err != nil || strings.Contains(out.String(), "posts all events") != c.warns {
			t.Errorf("%s: got %q (%v)", c.args, &out, err)
		}
	}
	connect(t, withFile.Address(), "a")
	testkit.Eventually(t, "an event without a rule is posted", func() bool { return withFile.row().Sent > 0 })
}
