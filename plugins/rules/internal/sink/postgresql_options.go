package sink

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// libpqOptions are the connection options of libpq that the driver would send to the server as settings, which refuses them.
type libpqOptions struct {
	keepAlive      net.KeepAliveConfig
	minTLS, maxTLS uint16
	hostAddresses  []string // one for each host, or "" to look the host up
	fallbackName   string
	names          []string // of the options that the URL has
}

// unsupportedOptions has the value, if any, with which each of these options asks for nothing.
var unsupportedOptions = map[string]string{
	"gssdelegation": "0", "gsslib": "", "load_balance_hosts": "disable", "requirepeer": "", "requiressl": "0", "sslcrl": "", "sslcrldir": "",
	"sslkeylogfile": "", "scram_client_key": "", "scram_server_key": "", "oauth_issuer": "", "oauth_client_id": "", "oauth_client_secret": "", "oauth_scope": "",
}

var tlsVersions = map[string]uint16{"tlsv1": tls.VersionTLS10, "tlsv1.1": tls.VersionTLS11, "tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13}

// parseLibpqOptions reads the options from the query of a URL. Its error quotes no value, because some are secrets.
func parseLibpqOptions(u *url.URL) (o libpqOptions, err error) {
	o.keepAlive.Enable = true
	for name, values := range u.Query() {
		value := values[len(values)-1]
		number, notNumber := strconv.ParseUint(value, 10, 16)
		version, valid := tlsVersions[strings.ToLower(value)], notNumber == nil
		switch name {
		case "keepalives":
			o.keepAlive.Enable = number != 0
		case "keepalives_idle":
			o.keepAlive.Idle = time.Duration(number) * time.Second
		case "keepalives_interval":
			o.keepAlive.Interval = time.Duration(number) * time.Second
		case "keepalives_count":
			o.keepAlive.Count = int(number)
		case "sslcompression": // libpq ignores it too if the server does not compress, which none has since version 14
		case "ssl_min_protocol_version":
			o.minTLS, valid = version, version != 0
		case "ssl_max_protocol_version":
			o.maxTLS, valid = version, version != 0
		case "gssencmode":
			valid = value == "disable" || value == "prefer"
		case "fallback_application_name":
			o.fallbackName, valid = value, true
		case "hostaddr":
			o.hostAddresses = strings.Split(value, ",")
			valid = !slices.ContainsFunc(o.hostAddresses, func(a string) bool { _, err := netip.ParseAddr(a); return a != "" && err != nil })
			if u.Host == "" || len(o.hostAddresses) != strings.Count(u.Host, ",")+1 {
				return o, errors.New("url must have one host for each address in hostaddr")
			}
		default:
			harmless, unsupported := unsupportedOptions[name]
			if !unsupported {
				continue
			}
			if valid = value == harmless; !valid {
				return o, fmt.Errorf("url has the option %s, which is not supported; the guide to sinks lists the supported options", name)
			}
		}
		if !valid {
			return o, fmt.Errorf("url has an invalid or unsupported value for the option %s", name)
		}
		o.names = append(o.names, name)
	}
	return o, nil
}

// apply changes the driver's configuration for the URL u.
func (o libpqOptions) apply(c *pgconn.Config, u *url.URL) {
	for _, name := range o.names {
		delete(c.RuntimeParams, name)
	}
	c.RuntimeParams["application_name"] = cmp.Or(c.RuntimeParams["application_name"], o.fallbackName, "lacewing")
	dialer := &net.Dialer{KeepAlive: -1, KeepAliveConfig: o.keepAlive}
	c.DialFunc = dialer.DialContext
	for _, f := range append([]*pgconn.FallbackConfig{{TLSConfig: c.TLSConfig}}, c.Fallbacks...) {
		if t := f.TLSConfig; t != nil {
			t.MinVersion, t.MaxVersion = cmp.Or(o.minTLS, t.MinVersion), cmp.Or(o.maxTLS, t.MaxVersion)
		}
	}
	hosts, lookup := strings.Split(u.Host, ","), c.LookupFunc
	c.LookupFunc = func(ctx context.Context, host string) (addresses []string, err error) {
		for i, address := range o.hostAddresses {
			if address != "" && (&url.URL{Host: hosts[i]}).Hostname() == host {
				addresses = append(addresses, address)
			}
		}
		if addresses == nil {
			return lookup(ctx, host)
		}
		return addresses, nil
	}
}
