package bridge

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// A bridge that is created through the API is a replicated record with the values of its keys. If a node's configuration
// has a bridge of the same name with an address, that one takes precedence on the node.

// testTimeout limits a connection test.
const testTimeout = 10 * time.Second

var validName = lazyregexp.New(`^[A-Za-z0-9_-]{1,64}$`)

// parseSettings validates the keys of a bridge, which are given without "bridge.NAME.". It also returns them in the form
// in which they are stored.
func parseSettings(base *config.Config, bridge string, values map[string]string) (*settings, map[string]string, error) {
	prefix, full := "bridge."+bridge+".", map[string]string{}
	for key, value := range values {
		if strings.TrimSpace(value) != "" {
			full[prefix+key] = value
		}
	}
	full, err := base.CheckPlugin(name, full)
	if err != nil {
		return nil, nil, err
	}
	cfg, err := base.With(config.Overrides{Plugin: full, Replaced: []string{name}})
	if err != nil {
		return nil, nil, err
	}
	stored := map[string]string{}
	for key, value := range full {
		short, ours := strings.CutPrefix(key, prefix)
		if !ours { // an alias of a key of another bridge
			return nil, nil, fmt.Errorf("%w %s", config.ErrUnknownKey, key)
		}
		stored[short] = value
	}
	// A node that runs with EMQ's files has EMQ's unsafe defaults, which are not meant for new bridges.
	for key, safe := range map[string]string{"clean_start": "false", "verify": "verify_peer"} {
		if _, set := stored[key]; !set && cfg.Text(prefix+key) != safe {
			stored[key] = safe
			return parseSettings(base, bridge, stored)
		}
	}
	s := readSettings(cfg, bridge)
	s.source = plugins.SourceAPI
	if stated := stored["proto_ver"]; stated == "" || stated == autoVersion { // also among EMQ's defaults
		s.protocol = autoVersion
		delete(stored, "proto_ver")
	}
	for _, t := range s.targets {
		if _, _, err := s.endpoint(t.address); err != nil {
			return nil, nil, err
		}
	}
	return s, stored, nil
}

// Check validates the keys of a bridge, which are given without "bridge.NAME.". It reads no file and does not connect.
func Check(base *config.Config, bridge string, values map[string]string) error {
	_, _, err := parseSettings(base, bridge, values)
	return err
}

// loadDefinition applies the stored definition, unless the node's configuration has the bridge. plugin.mu is held.
func (b *bridge) loadDefinition(base *config.Config) {
	records := outbox.Read(b.env.Store)
	text := records[definitionPrefix+b.name]
	b.deletion = records.LastDeletion(b.queue.Name())
	isConfigured := b.settings != nil && b.definition == ""
	if text == b.definition || isConfigured && b.settings.address != "" {
		return
	}
	if isConfigured {
		b.log.Warn("configuration keys of a stored bridge are ignored", "use", "lacewing ctl bridges set "+b.name+" KEY=VALUE")
	}
	b.disconnect()
	b.settings, b.definition = nil, text
	if text == "" {
		return
	}
	var values map[string]string
	var s *settings
	err := json.Unmarshal([]byte(text), &values)
	if err == nil {
		s, _, err = parseSettings(base, b.name, values)
	}
	if err != nil { // a newer release may have written it
		b.queue.Failed(fmt.Errorf("this node cannot use the stored settings: %w", err))
		b.log.Error("stored bridge settings are invalid", "err", err)
		return
	}
	b.settings = s
}

// CheckFiles reads the certificate files of the configured and the stored bridges without connecting, and returns the errors.
func CheckFiles(env plugins.Env) (errs []error) {
	all := map[string]*settings{}
	for _, name := range env.Config.Instances("bridge.$name.address") {
		all[name] = readSettings(env.Config, name)
	}
	for key, text := range outbox.Read(env.Store) {
		var values map[string]string
		name, ours := strings.CutPrefix(key, definitionPrefix)
		if !ours || all[name] != nil && all[name].address != "" || json.Unmarshal([]byte(text), &values) != nil {
			continue
		}
		if s, _, err := parseSettings(env.Config, name, values); err != nil {
			errs = append(errs, fmt.Errorf("bridge %s: %w", name, err))
		} else {
			all[name] = s
		}
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if err := all[name].checkFiles(); err != nil {
			errs = append(errs, fmt.Errorf("bridge %s: %w", name, err))
		}
	}
	return errs
}

// Bridges implements plugins.Bridging.
func (p *plugin) Bridges() (all []plugins.BridgeDefinition) {
	for _, b := range *p.list.Load() {
		if s := b.plan.Load().settings; s != nil {
			all = append(all, plugins.BridgeDefinition{Name: b.name, Source: s.source, Settings: maps.Clone(s.shown)})
		}
	}
	return all
}

// SyncBridges implements plugins.Bridging.
func (p *plugin) SyncBridges(ctx context.Context) {
	p.env.Store.Sync(ctx) // without a leader, the node applies the records when it gets them
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.stopped {
		p.reconcile(ctx)
	}
}

// parseRequest is parseSettings for values from the API, in which masked secrets stand for those of the existing bridge.
func (p *plugin) parseRequest(bridge string, values map[string]string) (*settings, map[string]string, error) {
	if !validName().MatchString(bridge) {
		return nil, nil, fmt.Errorf("%w: a bridge name has 1 to 64 letters, digits, underscores and hyphens", plugins.ErrBadConfig)
	}
	current := new(settings)
	for _, b := range *p.list.Load() {
		if s := b.plan.Load().settings; b.name == bridge && s != nil {
			current = s
		}
	}
	values = maps.Clone(values)
	same := current.address != "" && strings.TrimSpace(values["address"]) == MaskAddress(current.address)
	if same {
		values["address"] = current.address
	}
	switch masked := strings.TrimSpace(values["password"]) == config.Stars; {
	case masked && same:
		values["password"] = current.password.Reveal()
	case current.address == "" && (masked || strings.Contains(values["address"], config.Stars)):
		return nil, nil, fmt.Errorf("%w: a new bridge has no stored secret, so enter the secret in place of %s", plugins.ErrBadConfig, config.Stars)
	case masked, !same && strings.Contains(values["address"], config.Stars): // a secret must not be sent to another server
		return nil, nil, fmt.Errorf("%w: the address has changed, so enter the secret again (the password, or the query of the URL); a stored secret is not sent to another address", plugins.ErrBadConfig)
	}
	s, stored, err := parseSettings(p.config.Load(), bridge, values)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", plugins.ErrBadConfig, err)
	}
	return s, stored, nil
}

// PutBridge implements plugins.Bridging.
func (p *plugin) PutBridge(ctx context.Context, bridge string, values map[string]string) error {
	s, stored, err := p.parseRequest(bridge, values)
	switch {
	case err != nil:
		return err
	case bridge == "test":
		return fmt.Errorf("%w: the name test is reserved", plugins.ErrBadConfig)
	case len(s.targets) > 1, stored["shared_session"] != "", stored["session_expiry"] != "":
		if err := p.env.Store.RequireLevel(ctx, featurelevel.BridgeSessions); err != nil {
			return err
		}
	case stored["origin"] != "", stored["trust_origin"] != "":
		if err := p.env.Store.RequireLevel(ctx, featurelevel.Origins); err != nil {
			return err
		}
	}
	if stored[reportKey] != "" || stored["report_interval"] != "" {
		if err := p.env.Store.RequireLevel(ctx, featurelevel.SiteReports); err != nil {
			return err
		}
	}
	return outbox.Write(ctx, p.env.Store, definitionPrefix+bridge, stored)
}

// DeleteBridge implements plugins.Bridging.
func (p *plugin) DeleteBridge(ctx context.Context, bridge string) error {
	for _, prefix := range []string{definitionPrefix, overridePrefix, leasePrefix} {
		if err := outbox.Write(ctx, p.env.Store, prefix+bridge, struct{}{}); err != nil {
			return err
		}
	}
	return outbox.RecordDeletion(ctx, p.env.Store, outboxPrefix+bridge)
}

// TestBridge implements plugins.Bridging.
func (p *plugin) TestBridge(ctx context.Context, bridge string, values map[string]string) ([]string, error) {
	bridge = cmp.Or(bridge, "test")
	s, _, err := p.parseRequest(bridge, values)
	if err != nil {
		return nil, err
	}
	var book sessionBook
	for _, b := range *p.list.Load() {
		if b.name == bridge {
			book = b.readBook(s, outbox.Read(p.env.Store))
		}
	}
	return s.test(ctx, p.env, bridge, book)
}

// EndSession implements plugins.Bridging.
func (p *plugin) EndSession(ctx context.Context, bridge string) error {
	for _, b := range *p.list.Load() {
		if s := b.plan.Load().settings; b.name == bridge && s != nil {
			ack, err := s.connectToEach(ctx, p.env, s.id(p.env.Store, bridge), b.readBook(s, outbox.Read(p.env.Store)))
			if ack != nil && s.hasOneSession() {
				return nil
			}
			return err
		}
	}
	return plugins.ErrNoConnector
}

// connectToEach calls connectOnce for each address. It returns the first CONNACK, if any, and the failures.
func (s *settings) connectToEach(ctx context.Context, env plugins.Env, clientID string, book sessionBook) (first *packet.Connack, failures error) {
	timeout := max(testTimeout/time.Duration(len(s.targets)), 2*time.Second).Round(time.Second)
	var texts []string
	for _, t := range s.targets {
		one := *s
		one.targets, one.sessionExpiry = []target{t}, packet.Optional[uint32]{}
		ack, err := one.connectOnce(ctx, env, clientID, versions[book.find(t).Version], timeout)
		if err != nil && len(s.targets) > 1 {
			err = fmt.Errorf("%s: %w", redactAddress(t.address), err)
		}
		if first = cmp.Or(first, ack); err != nil {
			texts = append(texts, err.Error())
		}
	}
	if len(texts) > 0 {
		failures = errors.New(s.config.Hide(strings.Join(texts, "; ")))
	}
	return first, failures
}

// connectOnce connects to the only address with a clean start and disconnects, which leaves no session for the client ID.
func (s *settings) connectOnce(ctx context.Context, env plugins.Env, clientID string, recorded packet.Version, timeout time.Duration) (ack *packet.Connack, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var r round
	connect := func(a attempt) error {
		conn, err := s.dial(ctx, env.Dialer, a.target.address)
		if err != nil {
			return r.fail(a, err, false)
		}
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		remote := newRemoteConn(conn, env.Engine, a)
		if ack, err = a.handshake(remote, clientID, true, nil); err != nil {
			return r.fail(a, err, ctx.Err() == nil)
		}
		_ = remote.Send(new(packet.Disconnect)) // the CONNACK was all that mattered
		return nil
	}
	for ack == nil && err == nil {
		err = connect(s.newAttempt(s.targets[0], recorded, r.conceded))
	}
	if _, refused := errors.AsType[refusal](err); err != nil && !refused && ctx.Err() != nil {
		return nil, fmt.Errorf("no answer from the remote broker within %v", timeout)
	}
	return ack, err
}

// test connects to the remote broker with a client ID of its own, and returns the limits that the broker announces. One address that
// accepts the connection is enough.
func (s *settings) test(ctx context.Context, env plugins.Env, identity string, book sessionBook) (notes []string, err error) {
	ack, err := s.connectToEach(ctx, env, s.id(env.Store, identity)+"-test", book)
	if ack == nil {
		return nil, err
	}
	note := func(applies bool, format string, args ...any) {
		if applies {
			notes = append(notes, fmt.Sprintf(format, args...))
		}
	}
	note(err != nil, "Not all addresses work: %v.", err)
	note(ack.MaximumQoS.Set, "The highest QoS is %d.", ack.MaximumQoS.Value)
	note(ack.RetainUnavailable, "Retained messages are not supported.")
	note(ack.MaximumPacketSize > 0, "The largest packet has %d bytes.", ack.MaximumPacketSize)
	note(ack.WildcardUnavailable, "Wildcard subscriptions are not supported.")
	note(ack.SharedSubsUnavailable, "Shared subscriptions are not supported.")
	note(ack.ServerKeepAlive.Set, "The keep-alive interval is %d seconds.", ack.ServerKeepAlive.Value)
	return notes, nil
}
