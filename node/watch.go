package node

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
	"github.com/lacewing-mqtt/lacewing/node/internal/enforce"
	"github.com/lacewing-mqtt/lacewing/plugins/reloader"
)

// watchedFiles returns the files that the reloader plugin polls for changes.
func (n *Node) watchedFiles() []reloader.File {
	files := []reloader.File{{
		Name:    "ACL file " + n.Config().String(config.ACLFileKey),
		Changed: n.access.FileChange,
		Reload:  n.ReloadACL,
	}}
	if c := &n.conf; c.file != "" && c.load != nil {
		files = append(files, c.stamps.watch("configuration file "+c.file, n.ReloadConfig, c.file))
	}
	return append(files, n.watchedCertificates()...)
}

// watchedCertificates is the part of watchedFiles for the listeners. Unlike followCertificates, the plugin also reloads their CA files.
func (n *Node) watchedCertificates() (files []reloader.File) {
	for _, c := range n.certificates() {
		reload := func(ctx context.Context) error {
			return errors.Join(n.reportReload(c.Listener, c.Reload()), n.engine.RecheckLogins(ctx))
		}
		files = append(files, n.conf.stamps.watch("certificate of "+c.Listener, reload, c.Files.CertFile, c.Files.KeyFile, c.Files.CAFile))
	}
	return files
}

// reportReload raises or clears the alarm about the reload of a file, because nobody sees the error of a reload that a
// signal, a renewal hook or the reloader plugin has started. It returns err.
func (n *Node) reportReload(subject string, err error) error {
	switch {
	case err == nil || errors.Is(err, enforce.ErrNoFile):
		n.engine.Alarms().Clear(alarm.ReloadFailed.IDFor(subject))
	case errors.Is(err, certs.ErrNewCA): // the files need no fix
		n.engine.Alarms().Update(alarm.ReloadFailed.NewFor(subject, err.Error()))
	default:
		line := strings.Join(strings.Fields(n.Config().Hide(err.Error())), " ")
		n.engine.Alarms().Update(alarm.ReloadFailed.NewFor(subject, line+"; fix that before you restart the node"))
	}
	return err
}

// EditedConfigFile returns the configuration file if it differs from the version in use, and "" otherwise.
func (n *Node) EditedConfigFile() string {
	if n.conf.file == "" || n.conf.load == nil {
		return ""
	}
	base, err := n.conf.load()
	if err == nil && len(config.Diff(n.layers.base.Load(), base)) == 0 {
		return ""
	}
	return n.conf.file
}

// stamps remembers which version of each group of files is loaded.
type stamps struct{ loaded sync.Map } // name of the group to its stamp

// watch describes a group of files to the reloader plugin. The first call of Changed for a group assumes that the
// version on disk is the one that is loaded.
func (s *stamps) watch(group string, reload func(context.Context) error, names ...string) reloader.File {
	return reloader.File{
		Name: group,
		Changed: func() string {
			now := reloader.Stamp(names...)
			if loaded, _ := s.loaded.LoadOrStore(group, now); loaded != now {
				return now
			}
			return ""
		},
		Reload: func(ctx context.Context) error {
			before := reloader.Stamp(names...) // so that a change during the reload is noticed
			if err := reload(ctx); err != nil {
				return err
			}
			s.loaded.Store(group, before)
			return nil
		},
	}
}
