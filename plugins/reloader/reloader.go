// Package reloader is the plugin that reloads the configuration file, the ACL file and certificates when they change on
// disk.
package reloader

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// File is a file that the plugin watches.
type File struct {
	Name string // for the log: "ACL file etc/acl.conf"
	// Changed returns "" if the file on disk is the version in use. Otherwise it returns a string that identifies the
	// version on disk.
	Changed func() string
	Reload  func(context.Context) error // after an error, the previous version stays in use
}

// Descriptor describes the plugin. files returns the files to watch and is called for each check. dir is the directory
// against which a relative reloader.logfile is resolved.
func Descriptor(files func() []File, dir string) plugins.Descriptor {
	return plugins.Descriptor{
		Name:        "reloader",
		Description: "EMQ X Reloader Plugin",
		Keys:        keys,
		New:         func() plugins.Plugin { return &reloader{files: files, dir: dir} },

		NoAccessControl: true,
	}
}

var keys = []config.Key{
	{
		Name: "reloader.interval", Type: config.Duration, Default: "60s", Min: 100, Plugin: "reloader",
		Doc: "Interval between checks for changed files. A changed file is reloaded once it has been stable for one second, or for this interval if that is shorter.",
	},
	{
		Name: "reloader.logfile", Type: config.String, Default: "reloader.log", Plugin: "reloader",
		Doc: "File that records each reload. A relative path is resolved against the data directory, and an empty value turns the file off. The file is truncated when it exceeds 1 MB.",
	},
}

// maxLog is the size at which the log file is truncated.
const maxLog = 1 << 20

// settleTime is how long a changed file must be stable before it is reloaded. Many programs truncate a file and then
// write it, and the first half of an ACL file can be valid and allow too much.
const settleTime = time.Second

type reloader struct {
	files  func() []File
	dir    string
	log    *slog.Logger
	file   string // the log file, or "" for none
	cancel context.CancelFunc
	done   chan struct{}
}

// Start begins to watch the files.
func (r *reloader) Start(_ context.Context, env plugins.Env) error {
	r.log = env.Logger
	if r.file = env.Config.String("reloader.logfile"); r.file != "" {
		if !filepath.IsAbs(r.file) {
			r.file = filepath.Join(r.dir, r.file)
		}
		if err := r.appendLog("watching"); err != nil {
			return fmt.Errorf("reloader.logfile: %w", err)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel, r.done = cancel, make(chan struct{})
	go r.run(ctx, env.Config.Duration("reloader.interval"))
	return nil
}

// Stop stops watching the files.
func (r *reloader) Stop(context.Context) error {
	r.cancel()
	<-r.done
	return nil
}

func (r *reloader) run(ctx context.Context, interval time.Duration) {
	defer close(r.done)
	next := time.NewTimer(interval)
	defer next.Stop()
	seen := make(map[string]string)   // by file name: the changed version seen at the last check
	failed := make(map[string]string) // by file name: the error that was last logged
	for {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
		}
		wait := interval
		for _, f := range r.files() {
			version := f.Changed()
			if version == "" {
				delete(seen, f.Name)
				delete(failed, f.Name)
				continue
			}
			if seen[f.Name] != version {
				seen[f.Name] = version
				wait = min(interval, settleTime)
				continue
			}
			line := f.Name + " reloaded"
			if err := f.Reload(ctx); err != nil {
				if failed[f.Name] == err.Error() {
					continue // a file that stays invalid is logged only once
				}
				failed[f.Name] = err.Error()
				r.log.Error("file reload failed: the previous version stays in use", "file", f.Name, "err", err)
				line = f.Name + " not reloaded: " + err.Error()
			} else {
				delete(failed, f.Name)
				r.log.Info("file reloaded", "file", f.Name)
			}
			if err := r.appendLog(line); err != nil {
				r.log.Warn("cannot write reloader.logfile", "err", err)
			}
		}
		next.Reset(wait)
	}
}

// appendLog appends a line to the log file.
func (r *reloader) appendLog(line string) (err error) {
	if r.file == "" {
		return nil
	}
	flags := os.O_CREATE | os.O_WRONLY | os.O_APPEND
	if info, err := os.Stat(r.file); err == nil && info.Size() > maxLog {
		flags |= os.O_TRUNC
	}
	f, err := os.OpenFile(r.file, flags, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	_, err = io.WriteString(f, time.Now().UTC().Format(time.RFC3339)+" "+line+"\n")
	return err
}

var _ plugins.Plugin = (*reloader)(nil)

// Stamp returns a string that identifies the current version of some files. It changes when a file is rewritten,
// replaced, created or removed, or when a symbolic link gets a new target. Empty names are skipped.
func Stamp(names ...string) string {
	var out strings.Builder
	for _, name := range names {
		if name == "" {
			continue
		}
		fmt.Fprintf(&out, "%q", name)
		if info, err := os.Stat(name); err == nil {
			fmt.Fprintf(&out, " %d %d", info.Size(), info.ModTime().UnixNano())
		}
		out.WriteByte('\n')
	}
	return out.String()
}
