//go:build linux

package main

import (
	"bufio"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	cryptorand "crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/bcrypt"
	"golang.org/x/net/websocket"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const devicePassword = "the password of a device"

// traits describe how the devices of the fleet parts connect.
type traits struct {
	security, login string
	delay, timeout  time.Duration
	backoff         bool

	certFile, keyFile string
	tls               *tls.Config
	handshakes        atomic.Int64 // TLS handshakes that a broker has answered
}

func traitFlags() *traits {
	t := new(traits)
	flag.StringVar(&t.security, "tls", "p256", "TLS of the devices: p256, rsa, mutual (client certificates), wss or off")
	flag.StringVar(&t.login, "login", "password", "login of the devices: password, bcrypt or none; in the part fleet-storm also http, or acl for access checks by HTTP")
	flag.DurationVar(&t.delay, "delay", time.Second, "time that a device needs for its part of a TLS handshake")
	flag.DurationVar(&t.timeout, "timeout", 5*time.Second, "time after which a device gives up an attempt to connect")
	flag.BoolVar(&t.backoff, "backoff", false, "double a device's pause after each failed attempt of a storm, up to a minute")
	return t
}

// prepare checks the flags, and writes a self-signed certificate into dir. Brokers and devices share it.
func (t *traits) prepare(dir string) (err error) {
	if !slices.Contains([]string{"p256", "rsa", "mutual", "wss", "off"}, t.security) {
		return fmt.Errorf("-tls: unknown value %q", t.security)
	}
	if !slices.Contains([]string{"password", "bcrypt", "none", "http", "acl"}, t.login) {
		return fmt.Errorf("-login: unknown value %q", t.login)
	}
	var key crypto.Signer
	if t.security == "rsa" {
		key, err = rsa.GenerateKey(cryptorand.Reader, 2048)
	} else {
		key, err = ecdsa.GenerateKey(elliptic.P256(), cryptorand.Reader)
	}
	if err != nil {
		return err
	}
	template := &x509.Certificate{DNSNames: []string{"broker"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0)}
	template.Subject.CommonName = "broker"
	certDER, certErr := x509.CreateCertificate(cryptorand.Reader, template, template, key.Public(), key)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(certErr, keyErr); err != nil {
		return err
	}
	certPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})
	if err := writeFiles(dir, map[string]string{"cert.pem": string(certPEM), "key.pem": string(keyPEM)}); err != nil {
		return err
	}
	return t.loadCertificate(dir)
}

func (t *traits) loadCertificate(dir string) error {
	t.certFile, t.keyFile = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	pair, err := tls.LoadX509KeyPair(t.certFile, t.keyFile)
	if err != nil {
		return err
	}
	t.tls = &tls.Config{
		ServerName: "broker", RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{pair},
		MaxVersion: tls.VersionTLS12, CurvePreferences: []tls.CurveID{tls.CurveP256},
	}
	t.tls.RootCAs.AddCert(pair.Leaf)
	return nil
}

// listenerKey returns the configuration key of the devices' listener.
func (t *traits) listenerKey() string {
	switch t.security {
	case "off":
		return "listener.tcp.external"
	case "wss":
		return "listener.wss.external"
	}
	return "listener.ssl.external"
}

func (t *traits) hasUsers() bool { return t.login == "password" || t.login == "bcrypt" }

// configure gives a node the listener and the authentication that the devices need.
func (t *traits) configure(n *node) (err error) {
	if t.hasUsers() {
		n.Settings["plugins.loaded"] = defaultPlugins + ",auth_username"
		n.Settings["auth.user.anonymous"] = "ignore" // for the clients that send commands and check results
	}
	n.devices = n.MQTT
	if t.security == "off" {
		return nil
	}
	key := t.listenerKey()
	n.devices, err = freeAddress()
	n.Settings[key], n.Settings[key+".certfile"], n.Settings[key+".keyfile"] = n.devices, t.certFile, t.keyFile
	if t.security == "mutual" {
		n.Settings[key+".cacertfile"], n.Settings[key+".verify"], n.Settings[key+".fail_if_no_peer_cert"] = t.certFile, "verify_peer", "true"
	}
	return err
}

const defaultPlugins = "dashboard,management,modules,recon,retainer"

// addUsers imports the users of count devices.
func (f *fleet) addUsers(count int) error {
	if !f.traits.hasUsers() {
		return nil
	}
	hash, err := f.hashPassword()
	if err != nil {
		return err
	}
	const usersPerFile = 100_000
	for from := 0; from < count; from += usersPerFile {
		lines := []string{"username,password_hash"}
		for i := from; i < min(count, from+usersPerFile); i++ {
			lines = append(lines, strconv.Itoa(i)+`,"`+hash+`"`)
		}
		if err := f.importUsers(lines...); err != nil {
			return err
		}
	}
	return nil
}

func (f *fleet) importUsers(lines ...string) error {
	if err := writeFiles(f.work, map[string]string{"users.csv": strings.Join(lines, "\n")}); err != nil {
		return err
	}
	n := f.nodes[0]
	return f.command(n.Program, n.Ctl("users", "import", filepath.Join(f.work, "users.csv")).Args[1:]...)
}

// hashPassword returns the hash that all devices share. A node would need milliseconds to derive one for each.
func (f *fleet) hashPassword() (string, error) {
	if f.traits.login == "bcrypt" {
		hash, err := bcrypt.GenerateFromPassword([]byte(devicePassword), bcrypt.DefaultCost)
		return string(hash), err
	}
	if err := f.importUsers("username,password", "template,"+devicePassword); err != nil {
		return "", err
	}
	n, path := f.nodes[0], filepath.Join(f.work, "template.json")
	if err := f.command(n.Program, n.Ctl("users", "export", path).Args[1:]...); err != nil {
		return "", err
	}
	text, err := os.ReadFile(path)
	var users [1]struct {
		Hash string `json:"password_hash"`
	}
	err = errors.Join(err, json.Unmarshal(text, &users), os.Remove(path))
	return users[0].Hash, err
}

// pause returns how long a device waits after the given number of consecutive failures.
func (t *traits) pause(failures int) time.Duration {
	least := time.Second
	if t.backoff {
		least = min(time.Second<<min(failures-1, 5), 30*time.Second)
	}
	return least + rand.N(least)
}

// connect makes one attempt to resume or create the session of device i. Every failure is an errRetry.
func (t *traits) connect(address string, i int) (c *mqtt, present bool, err error) {
	deadline := time.Now().Add(t.timeout)
	// The devices share 250 addresses. With only one, the kernel's search for a free port would be the limit.
	dialer := net.Dialer{KeepAlive: -1, Deadline: deadline, LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+i%250))}}
	socket, err := dialer.Dial("tcp", address)
	if err != nil {
		return nil, false, fmt.Errorf("%w: %w", errRetry, err)
	}
	defer func() {
		if err != nil {
			socket.Close()
			err = fmt.Errorf("%w: %w", errRetry, err)
		}
	}()
	socket.SetDeadline(deadline)
	conn, err := t.secure(socket, deadline)
	if err != nil {
		return nil, false, err
	}
	hello := packet.Connect{
		Version: packet.V311, ClientID: fleetID(i), KeepAlive: 600,
		Will: &packet.Will{Topic: willTopic(i), Payload: []byte("offline"), QoS: 1},
	}
	if t.login != "none" {
		hello.Username, hello.HasUsername = strconv.Itoa(i), true
		hello.Password, hello.HasPassword = []byte(devicePassword), true
	}
	c = &mqtt{abruptConn{conn, socket}, bufio.NewReaderSize(conn, 256)}
	if _, err := c.Write(hello.Append(nil, packet.V311)); err != nil {
		return nil, false, err
	}
	body, err := c.read(packet.TypeConnack)
	if err != nil {
		return nil, false, err
	}
	if len(body) != 2 || body[1] != 0 {
		return nil, false, fmt.Errorf("CONNACK % x", body)
	}
	socket.SetDeadline(time.Time{})
	// A reset frees both ports at once. Millions of ports in TIME_WAIT would cost more CPU time than the broker does.
	return c, body[0] == 1, socket.(*net.TCPConn).SetLinger(0)
}

// secure returns the connection on which MQTT runs.
func (t *traits) secure(socket net.Conn, deadline time.Time) (net.Conn, error) {
	if t.security == "off" {
		return socket, nil
	}
	conn := tls.Client(&slowConn{Conn: socket, traits: t, deadline: deadline}, t.tls)
	if t.security != "wss" {
		return conn, nil
	}
	config, err := websocket.NewConfig("wss://broker/mqtt", "https://broker")
	if err != nil {
		return nil, err
	}
	config.Protocol = []string{"mqtt"}
	framed, err := websocket.NewClient(config, conn)
	if err != nil {
		return nil, err
	}
	framed.PayloadType = websocket.BinaryFrame
	return framed, nil
}

// slowConn delays the server's first flight, as a microcontroller or a mobile link does.
type slowConn struct {
	net.Conn
	traits   *traits
	deadline time.Time
	answered bool
}

func (c *slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && !c.answered {
		c.answered = true
		c.traits.handshakes.Add(1)
		time.Sleep(min(c.traits.delay, time.Until(c.deadline)))
		if time.Now().After(c.deadline) {
			return 0, os.ErrDeadlineExceeded
		}
	}
	return n, err
}

// abruptConn closes its socket without the closing messages of TLS and WebSocket, which can block.
type abruptConn struct {
	net.Conn
	socket io.Closer
}

func (c abruptConn) Close() error { return c.socket.Close() }
