package sink

import (
	"net/url"
	"strings"
	"testing"
)

func TestUnsupportedOptionsOfLibpqAreRefused(t *testing.T) {
	for query, want := range map[string]string{
		"keepalives_idle=30&gssencmode=disable&search_path=iot&load_balance_hosts=disable": "",
		"gssencmode=require": "gssencmode", "sslcrl=list.pem": "sslcrl", "keepalives_count=many": "keepalives_count",
		"ssl_min_protocol_version=SSLv3": "ssl_min_protocol_version", "hostaddr=db": "hostaddr", "hostaddr=127.0.0.1,127.0.0.2": "one host for each",
	} {
		err := Check(Settings{"type": "postgresql", "url": "postgres://db/iot?" + query, "sql": "SELECT ${n}"})
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", query, err, want)
		}
	}
}

func TestAlertNamesTheUnixSocket(t *testing.T) {
	dir := t.TempDir()
	h := start(t, Settings{"type": "postgresql", "url": "postgres:///iot?host=" + dir, "sql": "SELECT ${n}"})
	h.awaitOutage(dir)
	if got := h.set.Health()[0].Message; !strings.HasSuffix(got, "cannot write to "+dir) {
		t.Errorf("got %q, want it to name %s", got, dir)
	}
}

func FuzzLibpqOptions(f *testing.F) {
	f.Add("a,b", "hostaddr=127.0.0.1,&keepalives=0")
	f.Fuzz(func(t *testing.T, host, query string) {
		if o, err := parseLibpqOptions(&url.URL{Host: host, RawQuery: query}); err == nil && len(o.hostAddresses) > len(strings.Split(host, ",")) {
			t.Errorf("got the addresses %q for the hosts %q", o.hostAddresses, host)
		}
	})
}
