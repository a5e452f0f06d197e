package features

import (
	"net/http"
	"net/http/httptest"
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
	testkit.Must(t, b.retryDeadLetters(api.DeadLetterSelection{All: new(true)}))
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
