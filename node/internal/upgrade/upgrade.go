// Package upgrade converts what earlier releases have left in a data directory or in the metadata into ordinary data. It is the only
// code that asks which release has created or served a directory.
//
// The upgrade is one table of steps. Each step names the release that it precedes, and is in that release's file: before_0_13.go has
// what a directory of 0.12.0 or an earlier release needs. Directory.lastRelease tells which release last wrote a directory, and
// so decides which steps are due. A directory can skip releases, so no step is ever deleted.
//
// A step exists only where today's default could open a node, lose data or split a cluster. Each step can be repeated. A
// step that runs before the checks have passed writes only what earlier releases ignore, so that they still run after a refused start.
//
// One run of "lacewing config check" and a refused start both report all open questions. The first start that passes raises the
// directory's format, so no question is asked again. docs/contributing.md says how to add a step.
package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// steps is the table of all steps. Those of one kind run in this order, which replaces guessable secrets first.
var steps = slices.Concat(before0_10, before0_9, before0_8, before0_11, before0_12, before0_13, before0_14)

// A step has one function, whose field says when it runs.
type step struct {
	precedes         release // the first release whose data does not need the step
	name             string
	needsOwnDefaults bool // skips a node that has the defaults of EMQ or EMQX

	// These run only if the directory predates the release. A tiebreaker serves no clients, so it gets no question and no advice.
	settings func(Directory) (key, value string) // before the metadata opens, unless datadir.UpgradeFile is intact; "" stores nothing
	check    func(Access) error                  // before the store opens; an error is a question, which prevents the start
	advise   func(Access) []string               // before the store opens
	keep     func(*config.Config, string) string // likewise, for each unset key of a running authentication plugin; "" stores nothing

	// These always run, and recognize the old data themselves, because a cluster or a backup can bring it into any directory.
	cookie   func(Directory) string                 // before the metadata opens
	metadata func(context.Context, *Metadata) error // at a start, a join and a restore, once the cluster has a leader
}

// A Directory is a data directory, which need not exist, and the configuration with which a node is about to start from it.
type Directory struct {
	Path   string
	Config *config.Config // without runtime changes, and with the secrets in files still unread
	// HasEMQX5Input means that files or variables of EMQX 5 exist, and that the operator has not said whether they apply.
	HasEMQX5Input bool
}

// findDueSteps returns the steps that concern the directory and its configuration.
func (d Directory) findDueSteps() []step {
	age := d.lastRelease()
	return slices.DeleteFunc(slices.Clone(steps), func(s step) bool {
		return !age.predates(s.precedes) || s.needsOwnDefaults && d.Config.HasOriginalDefaults()
	})
}

// Settings returns the stored settings, or else those that the steps derive. It is nil if no step concerns the directory.
func (d Directory) Settings() (settings map[string]string) {
	if text, _ := d.read(datadir.UpgradeFile); json.Unmarshal([]byte(text), &settings) == nil { // the steps replace a damaged file
		return settings
	}
	for _, s := range d.findDueSteps() {
		if s.settings == nil {
			continue
		}
		if settings == nil {
			settings = map[string]string{}
		}
		if key, value := s.settings(d); key != "" {
			settings[key] = value
		}
	}
	return settings
}

// StoreSettings persists the result of [Directory.Settings], so that a later change of the configuration is treated as on any node.
func StoreSettings(dir string, settings map[string]string) error {
	if settings == nil {
		return nil
	}
	text, err := json.Marshal(settings)
	path := filepath.Join(dir, datadir.UpgradeFile)
	if old, _ := os.ReadFile(path); err != nil || string(old) == string(text) { // a file that cannot be read is replaced
		return err
	}
	return atomicfile.WriteFile(path, text, 0o600)
}

// Cookie returns the cookie by which the members know the node, if that is not what the configuration says today.
func (d Directory) Cookie() string {
	for _, s := range steps {
		if s.cookie == nil {
			continue
		}
		if cookie := s.cookie(d); cookie != "" {
			return cookie
		}
	}
	return ""
}

// Metadata is the open metadata of a node, and its configuration in effect.
type Metadata struct {
	Store     *raftstore.Store
	Config    *config.Config
	Overrides config.Overrides
	Log       *slog.Logger
}

// Convert runs the steps that change the metadata. Its error can match [raftstore.ErrNoLeader].
func (m *Metadata) Convert(ctx context.Context) error {
	for _, s := range steps {
		if s.metadata == nil {
			continue
		}
		if err := s.metadata(ctx, m); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}
