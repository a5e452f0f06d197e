package rulesql

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/itchyny/gojq"
)

// One step of a jq program can take any amount of time and memory, and gojq can neither count nor interrupt it. Programs
// therefore run in worker processes, which can be limited and killed. A worker is this executable under another name.
//
// The two processes exchange values in the stored form of rows, each after its length. A worker first sends null. It then
// answers each call with the array of the outputs, or with the text of an error.

const (
	jqWorkerName = "lacewing-jq"
	// MaxJQMemory is the memory by which a worker process may grow. Only Linux enforces it.
	MaxJQMemory = 128 << 20

	maxJQWorkers = 4
	maxJQCached  = 256                    // compiled programs in one worker
	maxJQStderr  = 300                    // bytes of standard error that explain a failed start
	jqGrace      = 250 * time.Millisecond // after the time limit, for the worker to answer before it is killed
	jqStartTime  = 30 * time.Second
	jqIdleTime   = time.Minute
)

// ErrUnavailable means that a statement failed for a reason that has nothing to do with its input.
var ErrUnavailable = errors.New("cannot start a worker process")

// The check is here and not in main, so that it works in every program that runs statements, including tests.
func init() {
	if len(os.Args) == 1 && os.Args[0] == jqWorkerName {
		serveJQ(bufio.NewReader(os.Stdin), os.Stdout)
		os.Exit(0)
	}
}

type jqCall struct {
	program string
	input   Value
	timeout time.Duration
	work    int // limits the outputs
}

func writeValue(w io.Writer, v Value) error {
	b := Row{Value: v}.AppendStored(make([]byte, 4, 256))
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	_, err := w.Write(b)
	return err
}

func readValue(r io.Reader) (Value, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return Value{}, err
	}
	b := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(r, b); err != nil {
		return Value{}, err
	}
	row, err := ParseStored(b)
	return row.Value, err
}

// serveJQ is the main function of a worker. It returns when the parent has gone.
func serveJQ(in io.Reader, out io.Writer) {
	signal.Ignore(os.Interrupt, syscall.SIGTERM) // the parent still needs its workers during a graceful shutdown
	signal.Ignore(syscall.SIGPIPE)               // the parent closes standard error after the greeting
	debug.SetMemoryLimit(MaxJQMemory / 2)
	answer := NullValue()
	if err := limitMemory(MaxJQMemory); err != nil {
		answer = StringValue("limit its memory: " + err.Error())
	}
	programs := map[string]*gojq.Code{}
	for writeValue(out, answer) == nil {
		v, err := readValue(in)
		if err != nil {
			return
		}
		c := jqCall{v.Index(0).Str(), v.Index(1), time.Duration(v.Index(2).Int()), int(v.Index(3).Int())}
		orphaned := time.AfterFunc(c.timeout+jqStartTime, func() { os.Exit(1) })
		code := programs[c.program]
		if code == nil {
			if len(programs) == maxJQCached {
				clear(programs)
			}
			code, err = compileJQ(c.program)
			programs[c.program] = code
		}
		if err == nil {
			answer, err = evaluateJQ(code, c)
		}
		if err != nil {
			answer = StringValue(err.Error())
		}
		orphaned.Stop()
	}
}

// jqWorker is the parent's end of a worker process.
type jqWorker struct {
	cmd  *exec.Cmd
	in   io.Writer
	out  *bufio.Reader
	idle *time.Timer // stops the process; nil while it is in use
}

var (
	jqSlots = make(chan struct{}, min(max(runtime.GOMAXPROCS(0), 2), maxJQWorkers)) // one element for each call in progress
	jqIdle  = make(chan *jqWorker, maxJQWorkers)
)

func startJQWorker() (*jqWorker, error) {
	path, err := executable()
	if err != nil {
		return nil, err
	}
	cmd := &exec.Cmd{Path: path, Args: []string{jqWorkerName}, Env: workerEnvironment()}
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	stderr, err := cmd.StderrPipe()
	if err != nil {
		return nil, errors.Join(err, in.Close(), out.Close())
	}
	defer stderr.Close() // only a failed start is explained by it
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	w := &jqWorker{cmd: cmd, in: in, out: bufio.NewReader(out)}
	late := time.AfterFunc(jqStartTime, w.kill)
	defer late.Stop()
	greeting, err := w.readGreeting()
	if err != nil {
		w.kill()
		text, _ := io.ReadAll(io.LimitReader(stderr, maxJQStderr)) // the exit status is reported in any case
		w.stop()
		return nil, fmt.Errorf("it ended during the program's initialization (%v): %q", cmd.ProcessState, bytes.TrimSpace(text))
	}
	if greeting.Kind() != Null {
		w.stop()
		return nil, errors.New(greeting.Str())
	}
	return w, nil
}

// workerEnvironment returns the environment of a worker. The lacewing command passes on almost nothing, because its environment may
// have secrets. A program that embeds the broker passes on everything, because its own packages may be initialized in the worker.
func workerEnvironment() (env []string) {
	if info, ok := debug.ReadBuildInfo(); !ok || info.Path != "github.com/lacewing-mqtt/lacewing" {
		env = os.Environ()
	} else if zone, set := os.LookupEnv("TZ"); set {
		env = []string{"TZ=" + zone}
	}
	// With cgo, each thread would reserve address space for malloc.
	return append(env, "GOMAXPROCS=1", "GOGC=100", "GOTRACEBACK=none", "MALLOC_ARENA_MAX=1")
}

// readGreeting skips the text that packages have printed during their initialization. The greeting's length begins with a zero byte.
func (w *jqWorker) readGreeting() (Value, error) {
	if _, err := w.out.ReadBytes(0); err != nil {
		return Value{}, err
	}
	_ = w.out.UnreadByte() // it cannot fail after a read
	return readValue(w.out)
}

// StopIdleWorkers ends the worker processes of jq that are not in use. The next call of jq starts a new one.
func StopIdleWorkers() {
	for {
		select {
		case w := <-jqIdle:
			if w.idle.Stop() {
				w.stop()
			}
		default:
			return
		}
	}
}

func (w *jqWorker) kill() { _ = w.cmd.Process.Kill() } // it may have ended already

func (w *jqWorker) stop() {
	w.kill()
	_ = w.cmd.Wait() // its status says nothing new
}

// sendJQ sends a call to an idle worker, or to a new one.
func sendJQ(c jqCall) (*jqWorker, error) {
	request := ArrayValue(StringValue(c.program), c.input, IntValue(int64(c.timeout)), IntValue(int64(c.work)))
	for {
		select {
		case w := <-jqIdle:
			if !w.idle.Stop() {
				continue
			}
			if writeValue(w.in, request) == nil {
				return w, nil
			}
			w.stop() // something has killed it
		default:
			w, err := startJQWorker()
			if err == nil {
				_ = writeValue(w.in, request) // an input that exhausts the memory shows as a missing answer
			}
			return w, err
		}
	}
}

// callJQ returns the outputs of a call, and the time that it took without the wait for a worker.
func callJQ(c jqCall) (Value, time.Duration, error) {
	jqSlots <- struct{}{}
	defer func() { <-jqSlots }()
	w, err := sendJQ(c)
	if err != nil {
		return Value{}, 0, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	began, late := time.Now(), time.AfterFunc(c.timeout+jqGrace, w.kill)
	answer, err := readValue(w.out)
	inTime, took := late.Stop(), time.Since(began)
	switch {
	case !inTime:
		w.stop()
		return Value{}, took, errJQTime
	case err != nil:
		w.stop()
		return Value{}, took, fmt.Errorf("the program exceeded its memory limit of %d MB", MaxJQMemory>>20)
	}
	w.idle = time.AfterFunc(jqIdleTime, w.stop)
	jqIdle <- w // there is room, because a worker is started only if none is idle
	if answer.Kind() == String {
		return Value{}, took, errors.New(answer.Str())
	}
	return answer, took, nil
}
