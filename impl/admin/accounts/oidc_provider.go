package accounts

import (
	"context"
	"crypto/x509"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/internal/oidcdiscovery"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

const (
	oidcKey       = "dashboard.oidc."
	providerReuse = 2 * time.Second // how long a discovery serves further logins, so that callers cannot flood the provider
	providerProbe = 30 * time.Second
)

// OIDC logs console users in through an OpenID Connect provider. It is safe for concurrent use.
type OIDC struct {
	s          *Service
	alarms     *engine.Alarms
	failures   atomic.Int64
	failLog    causeLimiter
	claimLog   causeLimiter
	refusalLog causeLimiter

	discovering chan struct{} // semaphore that guards last
	last        *oidcProvider
}

// oidcSettings are the settings that identify the provider and this client.
type oidcSettings struct {
	issuer, clientID, redirectURL, caFile string
	clientSecret                          config.Secret
}

// oidcProvider is the result of one discovery.
type oidcProvider struct {
	oidcdiscovery.Provider
	settings   oidcSettings
	sharedKey  *sharedKey         // nil if the provider signs with a private key
	authStyles []oauth2.AuthStyle // the ways to send the client secret, in the order in which they are tried
	at         time.Time
	err        error
}

// OIDC returns the node's single sign-on.
func (s *Service) OIDC() *OIDC { return s.oidc }

// Failures returns how many requests to the provider have failed.
func (o *OIDC) Failures() int64 { return o.failures.Load() }

func (o *OIDC) settings() oidcSettings {
	cfg := o.s.cluster.Config()
	return oidcSettings{
		issuer: cfg.String(oidcKey + "issuer"), clientID: cfg.String(oidcKey + "client_id"), clientSecret: cfg.Secret(oidcKey + "client_secret"),
		redirectURL: cfg.String(oidcKey + "redirect_url"), caFile: cfg.Path(oidcKey + "cacertfile"),
	}
}

// provider fetches the provider's metadata. Doing so for each login keeps the browser from being sent to a provider
// that is down, and picks up rotated keys. Errors: [ErrOIDCOff], [ErrOIDCProvider].
func (o *OIDC) provider(ctx context.Context) (*oidcProvider, error) {
	settings := o.settings()
	if settings.issuer == "" {
		return nil, ErrOIDCOff
	}
	select {
	case o.discovering <- struct{}{}:
		defer func() { <-o.discovering }()
	case <-ctx.Done():
		return nil, ErrOIDCProvider
	}
	if o.last == nil || o.last.settings != settings || time.Since(o.last.at) > providerReuse {
		p := &oidcProvider{settings: settings}
		err := p.discover(ctx)
		if ctx.Err() != nil { // the caller has left, which says nothing about the provider
			return nil, ErrOIDCProvider
		}
		summary := ""
		if err != nil {
			p.err = o.providerFailed("discover the provider", err)
			summary = "Console users cannot log in with single sign-on: " + audit.Truncate(err.Error(), 300)
		}
		if o.last == nil || o.last.settings != settings || (o.last.err == nil) != (err == nil) {
			admin.SetAlarm(o.alarms, alarm.OIDCProvider.New(summary))
		}
		p.at, o.last = time.Now(), p
	}
	return o.last, o.last.err
}

func (p *oidcProvider) discover(ctx context.Context) (err error) {
	if p.settings.clientID == "" || p.settings.redirectURL == "" {
		return errors.New("set " + oidcKey + "client_id and " + oidcKey + "redirect_url")
	}
	var roots *x509.CertPool
	if p.settings.caFile != "" {
		if roots, err = certfile.LoadPool(p.settings.caFile); err != nil {
			return err
		}
	}
	if p.Provider, err = oidcdiscovery.Discover(ctx, p.settings.issuer, roots); err != nil {
		return err
	}
	return errors.Join(p.findAuthStyles(), p.findSharedKey())
}

// findAuthStyles sets p.authStyles. HTTP Basic is the default (OpenID Connect Discovery, 3). The other style is always tried
// too, because a provider may tie each client to one of them.
func (p *oidcProvider) findAuthStyles() error {
	var metadata struct {
		Methods []string `json:"token_endpoint_auth_methods_supported"`
	}
	err := p.Claims(&metadata)
	p.authStyles = []oauth2.AuthStyle{oauth2.AuthStyleInHeader, oauth2.AuthStyleInParams}
	if p.settings.clientSecret.Reveal() == "" {
		p.authStyles = p.authStyles[1:]
	} else if slices.Contains(metadata.Methods, "client_secret_post") && !slices.Contains(metadata.Methods, "client_secret_basic") {
		slices.Reverse(p.authStyles)
	}
	return err
}

// providerFailed logs and counts a failure, and returns [ErrOIDCProvider].
func (o *OIDC) providerFailed(step string, err error) error {
	o.failures.Add(1)
	text := audit.Truncate(o.s.cluster.Config().Hide(err.Error()), 1024)
	if suppressed, ok := o.failLog.allow(time.Now(), failureKind(step, err), text); ok {
		o.s.cluster.Log.Warn("single sign-on provider failed", "step", step, "err", text, "suppressed", suppressed)
	}
	return ErrOIDCProvider
}

// Run checks the provider periodically, so that an alarm tells of a failure before a user meets it. It returns when ctx
// ends.
func (o *OIDC) Run(ctx context.Context) {
	for scheduler := o.s.cluster.Engine.Scheduler(); ; {
		changed, pace := scheduler.Changed(), periodic.Steady
		if _, err := o.provider(ctx); errors.Is(err, ErrOIDCOff) {
			pace = periodic.Unused
			o.discovering <- struct{}{}
			o.last = nil
			o.alarms.Clear(alarm.OIDCProvider.ID())
			<-o.discovering
		}
		select {
		case <-ctx.Done():
			return
		case <-scheduler.NextAt(pace, providerProbe, changed):
		}
	}
}
