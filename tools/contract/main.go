// Contract replays the documented examples of the REST APIs against any server and reports the differences.
//
//	go run ./tools/contract --base http://127.0.0.1:8080 --dashboard http://127.0.0.1:18083
//
// README.md lists the requirements for the server. The exit code is 0 if every example passes, 1 if any fails, and 2 if
// the replay could not run.
package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/api"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// Exit codes.
const (
	exitGood = iota
	exitDiffers
	exitTrouble
)

func main() {
	code, err := run(context.Background(), os.Args[1:], os.Stdout, os.Stderr)
	if err != nil {
		fmt.Fprintln(os.Stderr, "contract:", err)
	}
	os.Exit(code)
}

// options are the flags.
type options struct {
	base, dashboard, mqtt  string
	user, password, app    string
	mqttUser, mqttPassword string
	cacert, cert, key      string
	changeAccess           bool
	spare                  string
	version, dialect       string
	aggregates, only       string
	json                   bool
	junit                  string
	slack                  time.Duration

	peers       []api.Peer // from the further URLs of base and dashboard
	mqttOverTLS bool
	tls         *tls.Config
}

func parse(args []string, help io.Writer) (options, error) {
	var o options
	f := flag.NewFlagSet("contract", flag.ContinueOnError)
	f.SetOutput(help)
	f.StringVar(&o.base, "base", "", "URL of the API listener, such as http://127.0.0.1:8080; for a cluster, one for each node, separated by commas")
	f.StringVar(&o.dashboard, "dashboard", "", "URL of the dashboard listener, or one for each node of -base; without it, the v3 operations that only it serves are skipped")
	f.StringVar(&o.mqtt, "mqtt", "", "MQTT listener of the first node as HOST:PORT, or mqtts://HOST:PORT for TLS (default: the host of -base, port 1883)")
	f.StringVar(&o.mqttUser, "mqtt-user", "", "username of an MQTT login that may use all topics")
	f.StringVar(&o.mqttPassword, "mqtt-password", "", "password of that login")
	f.StringVar(&o.cacert, "cacert", "", "PEM file of the certificate authorities for MQTT over TLS and HTTPS (default: those of the system)")
	f.StringVar(&o.cert, "cert", "", "PEM file of a client certificate")
	f.StringVar(&o.key, "key", "", "PEM file of the client certificate's key")
	f.BoolVar(&o.changeAccess, "change-access", false, "also replay the examples that allow anonymous clients or switch authentication plugins for a moment")
	f.StringVar(&o.spare, "drain-and-remove", "", "also replay the examples that drain the node with this name, and remove it from the cluster for good")
	f.StringVar(&o.user, "user", "admin", "admin user")
	f.StringVar(&o.password, "password", "public", "password of the admin user")
	f.StringVar(&o.app, "app", "", "ID:SECRET of an API key for v3 (default: create a temporary key on the dashboard listener)")
	f.StringVar(&o.version, "version", "", "API version to replay, v2, v3, v4, v5, or lacewing, which needs an empty node or cluster (default: v2 and v3)")
	f.StringVar(&o.dialect, "dialect", "", "v3 dialect, items or code (default: detect)")
	f.StringVar(&o.aggregates, "aggregates", "object", "format of the v2 cluster-wide responses, object or array; examples of the other format are skipped")
	f.StringVar(&o.only, "only", "*", "IDs of the examples to replay; * matches any text")
	f.DurationVar(&o.slack, "slack", 26*time.Hour, "allowed difference between the server's local time and this machine's")
	f.BoolVar(&o.json, "json", false, "write the report as JSON")
	f.StringVar(&o.junit, "junit", "", "also write a JUnit report to this file")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	switch {
	case f.NArg() > 0:
		return o, fmt.Errorf("unknown argument %q", f.Arg(0))
	case o.base == "":
		return o, errors.New("-base is required")
	case !slices.Contains([]string{"", "v2", "v3", "v4", "v5", "lacewing"}, o.version):
		return o, fmt.Errorf("-version %q is not v2, v3, v4, v5 or lacewing", o.version)
	case o.dialect != "" && o.dialect != "items" && o.dialect != "code":
		return o, fmt.Errorf("-dialect %q is neither items nor code", o.dialect)
	case o.aggregates != "object" && o.aggregates != "array":
		return o, fmt.Errorf("-aggregates %q is neither object nor array", o.aggregates)
	case o.app != "" && !strings.Contains(o.app, ":"):
		return o, errors.New("-app is not of the form ID:SECRET")
	case o.mqttPassword != "" && o.mqttUser == "":
		return o, errors.New("-mqtt-password needs -mqtt-user")
	case (o.cert == "") != (o.key == ""):
		return o, errors.New("-cert and -key need each other")
	case o.spare != "" && o.version != "lacewing":
		return o, errors.New("-drain-and-remove needs -version lacewing")
	case strings.Contains(o.mqtt, ","):
		return o, errors.New("-mqtt takes one address; give that of the first node of -base")
	}
	if err := o.splitNodes(); err != nil {
		return o, err
	}
	u, err := url.Parse(o.base)
	if err != nil {
		return o, err
	}
	if o.mqtt == "" {
		o.mqtt = net.JoinHostPort(u.Hostname(), "1883")
	}
	o.mqtt, o.mqttOverTLS = strings.CutPrefix(strings.TrimPrefix(o.mqtt, "mqtt://"), "mqtts://")
	if _, _, err := net.SplitHostPort(o.mqtt); err != nil {
		return o, fmt.Errorf("-mqtt is neither HOST:PORT nor mqtts://HOST:PORT: %w", err)
	}
	o.tls, err = o.loadTLS()
	return o, err
}

// splitNodes leaves the first node's URLs in base and dashboard, and moves the others to peers.
func (o *options) splitNodes() error {
	bases, dashboards := strings.Split(o.base, ","), strings.Split(o.dashboard, ",")
	if err := checkURLs("-base", bases); err != nil {
		return err
	}
	if o.dashboard == "" {
		dashboards = make([]string, len(bases))
	} else if err := checkURLs("-dashboard", dashboards); err != nil {
		return err
	}
	if len(dashboards) != len(bases) {
		return errors.New("-base and -dashboard need the same nodes in the same order")
	}
	o.base, o.dashboard = bases[0], dashboards[0]
	for i := 1; i < len(bases); i++ {
		o.peers = append(o.peers, api.Peer{API: bases[i], Dashboard: dashboards[i]})
	}
	return nil
}

func checkURLs(flag string, urls []string) error {
	for _, text := range urls {
		if u, err := url.Parse(text); err != nil || u.Host == "" {
			return fmt.Errorf("%s %q is not a valid URL", flag, text)
		}
	}
	return nil
}

func (o options) loadTLS() (*tls.Config, error) {
	config := &tls.Config{}
	if o.cacert != "" {
		text, err := os.ReadFile(o.cacert)
		if err != nil {
			return nil, fmt.Errorf("-cacert: %w", err)
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("-cacert: %s has no certificate in PEM format", o.cacert)
		}
	}
	if o.cert != "" {
		pair, err := tls.LoadX509KeyPair(o.cert, o.key)
		if err != nil {
			return nil, fmt.Errorf("-cert and -key: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

func run(ctx context.Context, args []string, out, errs io.Writer) (int, error) {
	o, err := parse(args, errs)
	if errors.Is(err, flag.ErrHelp) {
		return exitGood, nil
	}
	if err != nil {
		return exitTrouble, err
	}
	// Further signals are ignored, because timeout and "go run" can deliver one signal twice.
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	defer context.AfterFunc(ctx, func() { fmt.Fprintln(errs, "contract: stopping after the current example has been undone") })()

	report := api.Report{Base: o.base}
	for version := range strings.FieldsSeq(cmp.Or(o.version, "v2 v3")) {
		results, err := o.replay(ctx, version)
		if err != nil {
			return exitTrouble, err
		}
		report.Results = append(report.Results, results...)
	}
	if len(report.Results) == 0 {
		return exitTrouble, fmt.Errorf("no example matches %q", o.only)
	}
	if err := o.write(report, out); err != nil {
		return exitTrouble, err
	}
	if report.Failed() > 0 {
		return exitDiffers, nil
	}
	return exitGood, nil
}

// replay replays the examples of one version.
func (o options) replay(ctx context.Context, version string) (results []*api.Result, err error) {
	t := &api.Target{
		API: o.base, Dashboard: o.dashboard, Peers: o.peers, Spare: o.spare, User: o.user, Password: o.password,
		MQTT: o.mqtt, MQTTOverTLS: o.mqttOverTLS, MQTTUser: o.mqttUser, MQTTPassword: o.mqttPassword, TLS: o.tls,
		Elsewhere: true, ChangeAccess: o.changeAccess, Aggregates: o.aggregates, Slack: o.slack,
	}
	t.App, t.Secret, _ = strings.Cut(o.app, ":")
	t.Document = openapi.Document(version)
	if version == "v3" {
		if t.Document, err = o.document(ctx, t); err != nil {
			return nil, err
		}
	}
	r, err := api.NewReplay(t.Document, time.Now())
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, t.Close(ctx)) }()
	if err := t.Prepare(ctx); errors.Is(err, api.ErrMQTTLogin) {
		return nil, fmt.Errorf("%w; check -mqtt, -mqtt-user, -mqtt-password and -cacert", err)
	} else if err != nil {
		return nil, err
	}
	for _, ex := range r.Examples {
		if ok, err := path.Match(o.only, ex.ID); err != nil || !ok {
			continue
		}
		if ctx.Err() == nil {
			results = append(results, r.Run(ctx, t, ex))
		}
	}
	return results, context.Cause(ctx)
}

// document detects the server's dialect and returns its document. The code dialect wraps a list in an object.
func (o options) document(ctx context.Context, t *api.Target) (openapi.Document, error) {
	switch o.dialect {
	case "items":
		return openapi.V3Items, nil
	case "code":
		return openapi.V3Code, nil
	}
	base, user, password := o.dashboard, t.User, t.Password
	if t.App != "" {
		base, user, password = o.base, t.App, t.Secret
	}
	if base == "" {
		return "", errors.New("v3 requires -dashboard, -app or -dialect")
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(base, "/")+"/api/v3/brokers/", nil)
	if err != nil {
		return "", err
	}
	req.SetBasicAuth(user, password)
	client := t.NewHTTPClient()
	defer client.CloseIdleConnections()
	resp, err := client.Do(req)
	if err != nil {
		return "", fmt.Errorf("detect the dialect: %w", err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	switch {
	case err != nil:
		return "", fmt.Errorf("detect the dialect: %w", err)
	case resp.StatusCode != http.StatusOK:
		return "", fmt.Errorf("detect the dialect: GET /api/v3/brokers/: %s", resp.Status)
	case strings.HasPrefix(strings.TrimSpace(string(text)), "{"):
		return openapi.V3Code, nil
	}
	return openapi.V3Items, nil
}

func (o options) write(report api.Report, out io.Writer) error {
	if o.junit != "" {
		f, err := os.Create(o.junit)
		if err != nil {
			return fmt.Errorf("JUnit report: %w", err)
		}
		if err := errors.Join(report.WriteJUnit(f), f.Close()); err != nil {
			return fmt.Errorf("JUnit report: %w", err)
		}
	}
	if o.json {
		return report.WriteJSON(out)
	}
	return report.WriteText(out)
}
