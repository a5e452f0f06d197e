package api

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/openapi"
)

// This file has what the replay needs for a secured server: an MQTT login, and a limit on what it changes.

// ErrMQTTLogin is the error of [Target.Prepare] for a server on which the replay's MQTT clients cannot work.
var ErrMQTTLogin = errors.New("the examples need an MQTT login that may use all topics")

// checkLogin connects one client, and subscribes to some topics of the examples, and finds its node.
func (t *Target) checkLogin(ctx context.Context) error {
	c, err := t.connect(ctx, mqttSpec{ID: "contract" + rand.Text()[:12], Version: 4, KeepAlive: 60, Clean: true})
	if err == nil {
		defer c.Leave()
		for _, filter := range []string{"test", "/World", "cmd/#"} {
			if err = c.Subscribe(filter, 0); err != nil {
				break
			}
		}
	}
	if err != nil {
		return fmt.Errorf("%w, but a client of %s failed (%w)", ErrMQTTLogin, t.MQTT, err)
	}
	return t.findNodeOfClient(ctx, c.spec.ID)
}

// withLogin replaces the username of the example's clients with that of the target's login.
func withLogin(t *Target, ex openapi.Example) openapi.Example {
	if t.MQTTUser == "" {
		return ex
	}
	ex.Response = transform(nil, ex.Response, func(_ []string, v any) any { return v }) // a copy
	rows(ex.Response, func(row map[string]any) {
		if isClient := row["client_id"] != nil || row["clientid"] != nil; isClient && row["username"] != nil {
			row["username"] = t.MQTTUser
		}
	})
	if ex.Operation == "list_clients_of_user" {
		ex.Path = path.Dir(ex.Path) + "/" + url.PathEscape(t.MQTTUser)
	}
	return ex
}

// accessChange is the error of a setup that would change which clients the server admits. The example is skipped.
type accessChange string

func (c accessChange) Error() string {
	return "it would change " + string(c) + ", which can decide which clients are admitted"
}

// harmlessPlugins neither check clients nor open a port. The examples switch others too.
var harmlessPlugins = []string{idlePlugin, "recon", "retainer", "delayed_publish"}

func isHarmless(plugin string) bool {
	_, name, _ := strings.Cut(plugin, "_") // without emq_ or emqx_
	return slices.Contains(harmlessPlugins, name)
}

// permitSwitch returns an error unless the replay may load or unload a plugin.
func (t *Target) permitSwitch(plugin string) error {
	if t.Elsewhere && !t.ChangeAccess && !isHarmless(plugin) {
		return accessChange("the state of the plugin " + plugin)
	}
	return nil
}

// permitUpdate returns an error unless the replay may change a key, or the keys of a plugin.
func (t *Target) permitUpdate(keyOrPlugin string) error {
	if t.Elsewhere && !t.ChangeAccess && !isHarmless(keyOrPlugin) {
		return accessChange("the configuration of " + keyOrPlugin)
	}
	return nil
}

// isOnALaterPage reports whether a list differs only in its rows, which the server's own objects can have pushed off the page.
func isOnALaterPage(res *Result) bool {
	number := func(object, field string) float64 {
		n, _ := member(member(res.Got.Body, object), field).(float64)
		return n
	}
	hasNextPage := number("result", "total_page") > 1 || number("meta", "limit") > 0 && number("meta", "count") > number("meta", "limit")
	return hasNextPage && len(res.Diffs) > 0 && !slices.ContainsFunc(res.Diffs, func(d Diff) bool { return !rowOfAPage.MatchString(d.At) })
}

var rowOfAPage = regexp.MustCompile(`^/(data|items|result/objects)/`)
