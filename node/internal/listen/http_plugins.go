package listen

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// httpPlugin implements the plugins management and dashboard. Each consists of an HTTP and an HTTPS listener.
type httpPlugin struct {
	set     *Set
	name    string
	handler http.Handler

	mu   longlock.Mutex // guards open, and keeps a retry apart from the calls of the plugin set
	open []*httpListener
}

// pendingHTTPS is an HTTPS listener of a running plugin that stays closed until its files can be used.
type pendingHTTPS struct {
	plugin *httpPlugin
	cfg    *config.Config
	err    error
}

// HTTPPlugin returns a plugin that serves handler on the addresses of the keys <name>.listener.http and .https.
func (s *Set) HTTPPlugin(name string, handler http.Handler) plugins.Plugin {
	return &httpPlugin{set: s, name: name, handler: handler}
}

// httpsKey returns the key of the plugin's HTTPS listener.
func (p *httpPlugin) httpsKey() string { return p.name + ".listener.https" }

var schemes = []string{"http", "https"}

// spec returns the configuration of the listener for a scheme. ok is false if that listener is off.
func (p *httpPlugin) spec(cfg *config.Config, scheme string) (s httpSpec, ok bool, err error) {
	key := p.name + ".listener." + scheme
	s = httpSpec{
		plugin: p.name, scheme: scheme, address: cfg.String(key),
		acceptors: cfg.Int(key + ".acceptors"), max: cfg.Int(key + ".max_clients"), access: allowByDefault(cfg.Access(key)),
		handler: p.handler,
	}
	if s.address == "off" || s.address == "" {
		return s, false, nil
	}
	if scheme == "https" {
		files, err := p.set.o.Certs.Resolve(key, cfg.TLS(key))
		if err != nil {
			return s, false, err
		}
		s.tls = &files
	}
	return s, true, nil
}

// Start opens the configured addresses. Runtime values cannot be corrected in a file, so on a starting node that has any, an HTTPS
// listener waits for its files while the HTTP listener serves.
func (p *httpPlugin) Start(ctx context.Context, env plugins.Env) error {
	isRuntimeValue := func(v config.Value) bool { return v.Row.Plugin == p.name && v.Origin >= config.OriginCluster }
	mayWait := p.set.o.Serving() != nil && slices.ContainsFunc(env.Config.Values(), isRuntimeValue)
	p.mu.Lock()
	err := p.openScheme(env.Config, "http")
	if err == nil {
		if err = p.openScheme(env.Config, "https"); mayWait && isFileError(err) {
			p.set.pendingHTTPS.Store(p.httpsKey(), pendingHTTPS{p, env.Config, err})
			err = nil
		}
	}
	p.mu.Unlock()
	if err != nil {
		return errors.Join(err, p.Stop(ctx))
	}
	return nil
}

// openScheme opens a listener unless it is off. The caller holds p.mu.
func (p *httpPlugin) openScheme(cfg *config.Config, scheme string) error {
	s, on, err := p.spec(cfg, scheme)
	if err != nil || !on {
		return err
	}
	l, err := p.set.http.listen(s)
	if err == nil {
		p.open = append(p.open, l)
	}
	return err
}

// retryHTTPS opens the HTTPS listener if it is pending and its files can be used now.
func (p *httpPlugin) retryHTTPS() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := p.httpsKey()
	stored, _ := p.set.pendingHTTPS.Load(key)
	pending, _ := stored.(pendingHTTPS)
	if pending.plugin != p {
		return nil
	}
	files, err := p.set.resolveOnTrial(key, pending.cfg.TLS(key))
	if err == nil {
		_, err = files.Config()
	}
	if err == nil {
		err = p.openScheme(pending.cfg, "https")
	}
	if err != nil {
		p.set.pendingHTTPS.Store(key, pendingHTTPS{p, pending.cfg, err})
		return fmt.Errorf("listener https %s stays closed: %w", p.name, err)
	}
	p.set.pendingHTTPS.Delete(key)
	p.set.o.Log.Info("listening", "listener", "https "+p.name, "address", p.open[len(p.open)-1].bound.String())
	return nil
}

// PendingHTTPS returns, by key, the error of each HTTPS listener that [Set.RetryFiles] will try again.
func (s *Set) PendingHTTPS() map[string]error {
	all := map[string]error{}
	for key, pending := range s.pendingHTTPS.Range {
		all[key.(string)] = pending.(pendingHTTPS).err
	}
	return all
}

// Stop closes the listeners.
func (p *httpPlugin) Stop(context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.set.pendingHTTPS.Delete(p.httpsKey())
	var errs []error
	for _, l := range p.open {
		errs = append(errs, p.set.http.stop(l))
	}
	p.open = nil
	return errors.Join(errs...)
}

// Configure opens, closes or replaces the listeners whose settings have changed. If a new address cannot be opened,
// that listener keeps its previous settings.
func (p *httpPlugin) Configure(ctx context.Context, cfg *config.Config) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	want := make(map[string]httpSpec)
	for _, scheme := range schemes {
		s, on, err := p.spec(cfg, scheme)
		if err != nil {
			return err
		}
		if on {
			want[scheme] = s
		}
	}
	if len(want) == 0 && len(p.open) > 0 {
		if err := p.checkStop(ctx); err != nil {
			return err
		}
	}
	for _, scheme := range schemes {
		s, on := want[scheme]
		i := slices.IndexFunc(p.open, func(l *httpListener) bool { return l.spec.scheme == scheme })
		switch {
		case i < 0 && on:
			l, err := p.set.http.listen(s)
			if err != nil {
				return err
			}
			p.open = append(p.open, l)
		case i >= 0 && !on:
			old := p.open[i]
			p.open = slices.Delete(p.open, i, i+1)
			if err := p.set.http.stop(old); err != nil {
				return err
			}
		case i >= 0 && !s.equal(p.open[i].spec):
			l, err := p.set.http.replace(p.open[i], s)
			if l == nil {
				p.open = slices.Delete(p.open, i, i+1)
			} else {
				p.open[i] = l
			}
			if err != nil {
				return err
			}
		}
	}
	p.set.pendingHTTPS.Delete(p.httpsKey())
	return nil
}

// MayStop refuses to close the listener that the request arrived on, or the last listener that serves the API.
func (p *httpPlugin) MayStop(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.checkStop(ctx)
}

// checkStop is MayStop for a caller that holds p.mu.
func (p *httpPlugin) checkStop(ctx context.Context) error {
	if plugins.Caller(ctx) == p.name {
		return fmt.Errorf("%w: this request arrived on its listener", plugins.ErrInUse)
	}
	if len(p.open) > 0 && len(p.set.http.servingAPI()) == len(p.open) {
		return fmt.Errorf("%w: no other listener serves the API", plugins.ErrInUse)
	}
	return nil
}

var (
	_ plugins.Plugin     = (*httpPlugin)(nil)
	_ plugins.Configurer = (*httpPlugin)(nil)
	_ plugins.Guard      = (*httpPlugin)(nil)
)
