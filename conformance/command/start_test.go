package command

import (
	"crypto/x509"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

func TestVerifyPeerNeedsAuthorities(t *testing.T) {
	p := launch(t, nil, loopback(filepath.Join(t.TempDir(), "data"), "listener.ssl.external=127.0.0.1:0", "listener.ssl.external.verify=verify_peer")...)
	if code := p.wait(t); code != node.ExitConfig || !strings.Contains(p.Stderr.String(), "set listener.ssl.external.cacertfile to the file") {
		t.Errorf("got %d\n%s%s", code, p.output(), p.Stderr.String())
	}
}

// TestComposeFileOfEMQ runs what the manual says about a compose file of EMQ's, with the paths of the image.
func TestComposeFileOfEMQ(t *testing.T) {
	text, err := os.ReadFile("../../docs/guides/emq.md")
	if err != nil {
		t.Fatal(err)
	}
	_, block, _ := strings.Cut(string(text), "```yaml\n")
	block, _, _ = strings.Cut(block, "```")
	var compose struct {
		Services map[string]struct{ Environment map[string]string }
	}
	if err := yaml.Unmarshal([]byte(block), &compose); err != nil || len(compose.Services["emqx"].Environment) == 0 {
		t.Fatalf("no compose file in the manual: %v\n%s", err, block)
	}
	image, err := os.ReadFile("../../Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	_, files, _ := strings.Cut(string(image), " LACEWING_EMQ_FILES=")
	files, _, _ = strings.Cut(files, "\n")
	root := t.TempDir()
	var env, mounted []string
	for f := range strings.SplitSeq(files, ":") {
		mounted = append(mounted, root+f)
	}
	env = append(env, "LACEWING_EMQ_FILES="+strings.Join(mounted, string(os.PathListSeparator)))
	for k, v := range compose.Services["emqx"].Environment {
		env = append(env, k+"="+v)
	}
	rules := filepath.Join(root, "opt", "emqx", "etc", "acl.conf")
	if err := os.MkdirAll(filepath.Dir(rules), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(rules, []byte("{deny, {user, \"pump\"}, subscribe, [\"secret\"]}.\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p := launch(t, env, loopback(filepath.Join(root, "data"))...)
	address := p.say(t, `listener="mqtt:tcp external" address=(\S+)`)
	p.say(t, `emulating an EMQ release.* release=3\.0`)
	for _, c := range []struct{ name, send, want string }{
		{"nobody", "\x10\x0d\x00\x04MQTT\x04\x02\x00\x3c\x00\x01c", "\x20\x02\x00\x05"},
		{"pump, who may not see the secret", "\x10\x1f\x00\x04MQTT\x04\xc2\x00\x3c\x00\x01c\x00\x04pump\x00\x0aa-password" + "\x82\x0b\x00\x01\x00\x06secret\x00", "\x20\x02\x00\x00\x90\x03\x00\x01\x80"},
	} {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		got := make([]byte, len(c.want))
		if err := conn.SetDeadline(time.Now().Add(testkit.Timeout)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(conn, c.send); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(conn, got); err != nil || string(got) != c.want {
			t.Errorf("%s: got %x (%v), want %x", c.name, got, err, c.want)
		}
	}
}

// The certificates that EMQ ships ended in 2019.
func TestExpiredCertificate(t *testing.T) {
	dir := t.TempDir()
	testkit.SelfSigned(t, x509.Certificate{NotAfter: time.Date(2019, 11, 2, 0, 0, 0, 0, time.UTC)}).Write(t, dir)
	p := launch(t, nil, loopback(filepath.Join(dir, "data"), "log.level=error", "listener.ssl.external=127.0.0.1:0",
		"listener.ssl.external.certfile="+filepath.Join(dir, "cert.pem"), "listener.ssl.external.keyfile="+filepath.Join(dir, "key.pem"))...)
	p.say(t, `certificate has expired.*cert\.pem .*expired=2019-11-02`)
}

// TestOpenToAnyone warns of a listener on all addresses, and not of one where only clients with a certificate get in.
func TestOpenToAnyone(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	warned := func(more ...string) bool {
		p := launch(t, nil, loopback(data, append(more, "listener.ssl.external=0.0.0.0:0", "mqtt.allow_anonymous=true")...)...)
		p.say(t, "default password")
		if err := p.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		p.wait(t)
		return strings.Contains(p.output(), "anonymous access is enabled")
	}
	if !warned() {
		t.Error("there is no warning of a listener that is open to all")
	}
	if warned("listener.ssl.external.cacertfile="+filepath.Join(data, "certs", "cert.pem"), "listener.ssl.external.verify=verify_peer", "listener.ssl.external.fail_if_no_peer_cert=on") {
		t.Error("a listener that wants certificates is called open to all")
	}
}
