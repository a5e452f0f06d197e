// Package servertest starts database servers from the packages of Debian and conda-forge for tests. Each server has its own
// data directory, which is removed when the test ends.
package servertest

import (
	"context"
	"database/sql"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// unprivileged returns the attributes that run a process as the user nobody, because some servers refuse to run as
// root. It returns nil if the test is not running as root.
func unprivileged() *syscall.SysProcAttr {
	if os.Getuid() != 0 {
		return nil
	}
	return &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534, NoSetGroups: true}}
}

// folder creates a directory that the server can use. Its path is short, because socket paths are limited in length.
func folder(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "server")
	if err == nil && os.Getuid() == 0 {
		err = os.Chown(dir, 65534, 65534)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// Certificates is [testkit.Certificates] with files that belong to the user who runs the databases.
func Certificates(t testing.TB) string {
	t.Helper()
	dir, ca := folder(t), testkit.NewCA(t)
	testkit.WriteFile(t, filepath.Join(dir, "ca.pem"), ca.PEM())
	cert, key := ca.Issue(t, testkit.LeafTemplate("127.0.0.1")).Write(t, dir)
	testkit.Must(t, os.Chmod(key, 0o600)) // PostgreSQL requires it
	if os.Getuid() == 0 {
		testkit.Must(t, os.Chown(cert, 65534, 65534))
		testkit.Must(t, os.Chown(key, 65534, 65534))
	}
	return dir
}

// command returns a command that runs in dir and keeps its temporary files there. A starting MariaDB deletes any
// temporary files of other instances that it finds.
func command(dir, name string, args ...string) *exec.Cmd {
	c := exec.Command(name, args...)
	c.Dir, c.SysProcAttr, c.Env = dir, unprivileged(), append(os.Environ(), "HOME="+dir, "TMPDIR="+dir)
	return c
}

// run runs a program and waits for it to exit.
func run(t testing.TB, dir, name string, args ...string) {
	t.Helper()
	if out, err := command(dir, name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
}

// Server is a database server.
type Server struct {
	*Process
	Addr string // 127.0.0.1:port
	DB   *sql.DB

	t testing.TB
}

// start starts the server and waits until it answers a ping.
func (s *Server) start(c *exec.Cmd) {
	s.t.Helper()
	s.Process = RunCommand(s.t, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		return s.DB.PingContext(ctx)
	}, c)
}

// Exec runs SQL statements.
func (s *Server) Exec(statements ...string) {
	s.t.Helper()
	for _, text := range statements {
		if _, err := s.DB.Exec(text); err != nil {
			s.t.Fatalf("%s: %v", text, err)
		}
	}
}

// PostgreSQL starts a server with database mqtt, which root may use without a password.
func PostgreSQL(t testing.TB, settings ...string) *Server {
	t.Helper()
	dir, port := folder(t), testkit.Port(t)
	data := filepath.Join(dir, "data")
	run(t, dir, testkit.Program(t, "initdb"), "-D", data, "-U", "root", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")
	s := &Server{t: t, Addr: "127.0.0.1:" + strconv.Itoa(port)}
	args := []string{"-D", data, "-k", dir, "-h", "127.0.0.1", "-p", strconv.Itoa(port), "-F"}
	for _, set := range settings {
		args = append(args, "-c", set)
	}
	open := func(name string) *sql.DB {
		c, err := pgx.ParseConfig("host=127.0.0.1 sslmode=disable user=root port=" + strconv.Itoa(port) + " dbname=" + name)
		if err != nil {
			t.Fatal(err)
		}
		return stdlib.OpenDB(*c)
	}
	s.DB = open("postgres")
	s.start(command(dir, testkit.Program(t, "postgres"), args...))
	s.Exec("create database mqtt")
	_ = s.DB.Close()
	s.DB = open("mqtt")
	t.Cleanup(func() { _ = s.DB.Close() })
	return s
}

// MariaDB starts a server with database mqtt, for user mqtt with password public.
func MariaDB(t testing.TB, options ...string) *Server {
	t.Helper()
	dir := folder(t)
	run(t, dir, testkit.Program(t, "mariadb-install-db"), "--no-defaults", "--datadir="+filepath.Join(dir, "data"), "--auth-root-authentication-method=normal", "--skip-test-db")
	return startMySQL(t, dir, testkit.Program(t, "mariadbd"), options)
}

// MySQL is like MariaDB for Oracle's server.
func MySQL(t testing.TB, options ...string) *Server {
	t.Helper()
	sibling, err := filepath.EvalSymlinks(testkit.Program(t, "ibd2sdi")) // the mysqld on the PATH may be MariaDB's
	testkit.Must(t, err)
	dir, program := folder(t), filepath.Join(filepath.Dir(sibling), "mysqld")
	quick := []string{"--innodb-flush-method=nosync", "--innodb-doublewrite=off", "--innodb-redo-log-capacity=8M", "--skip-log-bin", "--performance-schema=off"}
	run(t, dir, program, append([]string{"--no-defaults", "--initialize-insecure", "--datadir=" + filepath.Join(dir, "data")}, quick...)...)
	return startMySQL(t, dir, program, slices.Concat(quick, []string{"--mysqlx=off"}, options))
}

// startMySQL starts MySQL or MariaDB on the initialized directory dir/data.
func startMySQL(t testing.TB, dir, program string, options []string) *Server {
	t.Helper()
	data, socket, port := filepath.Join(dir, "data"), filepath.Join(dir, "sock"), testkit.Port(t)
	s := &Server{t: t, Addr: "127.0.0.1:" + strconv.Itoa(port)}
	args := append([]string{
		"--no-defaults", "--datadir=" + data, "--socket=" + socket, "--bind-address=127.0.0.1",
		"--port=" + strconv.Itoa(port), "--innodb-flush-log-at-trx-commit=2", "--innodb-buffer-pool-size=16M",
	}, options...)
	c := mysql.NewConfig()
	c.User, c.Net, c.Addr, c.Logger = "root", "unix", socket, &mysql.NopLogger{}
	to, err := mysql.NewConnector(c)
	if err != nil {
		t.Fatal(err)
	}
	s.DB = sql.OpenDB(to)
	s.DB.SetMaxOpenConns(1) // so that the "use" statement applies to all later statements
	t.Cleanup(func() { _ = s.DB.Close() })
	s.start(command(dir, program, args...))
	s.Exec("create database mqtt character set utf8mb4", "create user mqtt@'%' identified by 'public'", "grant all on mqtt.* to mqtt@'%'", "use mqtt")
	return s
}

// Line is a TCP proxy that simulates network faults between a client and a server.
type Line struct {
	Addr string // the address to use instead of the server's

	l        net.Listener
	to       string
	mu       sync.Mutex
	resumed  *sync.Cond    // uses mu
	paused   bool          // no data is forwarded; guarded by mu, as are the fields below
	refusing bool          // new connections are closed immediately
	delay    time.Duration // added to each response
	open     map[net.Conn]bool
}

// NewLine starts a proxy for the server at the address to.
func NewLine(t testing.TB, to string) *Line {
	t.Helper()
	n, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &Line{Addr: n.Addr().String(), l: n, to: to, open: map[net.Conn]bool{}}
	l.resumed = sync.NewCond(&l.mu)
	go l.serve()
	t.Cleanup(func() { _ = n.Close(); l.Hold(false); l.Cut(true) })
	return l
}

func (l *Line) serve() {
	for {
		in, err := l.l.Accept()
		if err != nil {
			return // closed
		}
		l.mu.Lock()
		away := l.refusing
		l.mu.Unlock()
		out, err := net.Dial("tcp", l.to)
		if away || err != nil {
			_ = in.Close()
			if err == nil {
				_ = out.Close()
			}
			continue
		}
		l.mu.Lock()
		l.open[in], l.open[out] = true, true
		l.mu.Unlock()
		go l.relay(in, out, false)
		go l.relay(out, in, true)
	}
}

func (l *Line) relay(from, to net.Conn, answers bool) {
	defer func() { // closing both ends also stops the other direction
		_ = from.Close()
		_ = to.Close()
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.open, from)
	}()
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		l.mu.Lock()
		for l.paused {
			l.resumed.Wait()
		}
		late := l.delay
		l.mu.Unlock()
		if answers {
			time.Sleep(late)
		}
		if _, werr := to.Write(buf[:n]); werr != nil || errors.Is(err, io.EOF) || err != nil {
			return
		}
	}
}

// Hold pauses or resumes the forwarding of data.
func (l *Line) Hold(on bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.paused = on
	l.resumed.Broadcast()
}

// Delay delays each response by d.
func (l *Line) Delay(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delay = d
}

// Cut closes all connections. If refusing is true, new connections are refused until the next call.
func (l *Line) Cut(away bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refusing = away
	for c := range l.open {
		_ = c.Close()
	}
}
