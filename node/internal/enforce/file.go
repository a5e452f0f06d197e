package enforce

import (
	"context"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
)

// This file has the operations on the ACL file.

// ErrNoFile is the cause of a reload that fails because the node uses no ACL file.
var ErrNoFile = errors.New("there is no ACL file to reload")

// ReadFile reads a file of rules without using it. A missing file of the default name gives the built-in rules.
func ReadFile(name string) (access.RuleSet, error) {
	set, err := parseFile(accesslist.Style{BuiltIn: acl.DefaultText}, name)
	if err != nil {
		return access.RuleSet{}, err
	}
	return set.describe(), nil
}

// Warnings returns the warnings about some rules. Those that a mosquitto.conf has become are redundant by design, and nobody edits them.
func Warnings(set access.RuleSet, cfg *config.Config) []string {
	if set.File != "" && cfg.Mosquitto() != nil && cfg.IsTranslatedFile(config.ACLFileKey) {
		return nil
	}
	return set.Warnings()
}

func (e *Enforcer) path() string { return e.o.Config().Path(config.ACLFileKey) }

// LoadedFile returns the version of the ACL file that was last loaded, whether or not the cluster's rules replace it.
func (e *Enforcer) LoadedFile() access.RuleSet { return e.rules.current.Load().describe() }

// FileRules returns the rules that would apply if the cluster had none.
func (e *Enforcer) FileRules() *acl.Rules {
	if set, err := e.rules.next(e.path()); err == nil {
		return set.Rules
	}
	return e.rules.current.Load().Rules // as in applyClusterRules
}

// FileChange returns the stamp of the ACL file if that is in use and differs from the loaded version, and "" otherwise.
func (e *Enforcer) FileChange() string {
	if e.rules.cluster.Load() != nil {
		return ""
	}
	return e.rules.changed(e.path())
}

// CheckFileIsPresent returns the reason if the node denies everything because it lacks its ACL file.
func (e *Enforcer) CheckFileIsPresent() error {
	if lost := e.rules.lost.Load(); lost != nil {
		return lost.invalid
	}
	return nil
}

// CheckFileIsInUse returns [ErrNoFile] while the cluster's rules replace the ACL file.
func (e *Enforcer) CheckFileIsInUse() error {
	if set := e.rules.cluster.Load(); set != nil {
		return fmt.Errorf("%w: version %d of the cluster's access rules is in use; to change them, run: lacewing ctl acl import FILE", ErrNoFile, set.version)
	}
	return nil
}

// SwitchFile loads the ACL file of a new configuration. The caller then calls Revise, or undo if that configuration is rejected.
func (e *Enforcer) SwitchFile(name string) (undo func(), err error) {
	previous, err := e.rules.load(name)
	return func() { e.rules.current.Store(previous) }, err
}

// ReloadFile reads the ACL file again. A file that is missing, cannot be parsed or has lost all of its rules is an error, and changes nothing.
// Clients that already have access keep it until ApplyReloadedFile or Revise is called.
func (e *Enforcer) ReloadFile() error { return e.rules.reload(e.path()) }

// ApplyReloadedFile returns when the subscriptions that the reloaded file denies are suspended.
func (e *Enforcer) ApplyReloadedFile(ctx context.Context) error {
	e.Revise()
	e.engine.RefreshAccess()
	e.LogRules()
	_ = e.recordACLFile(ctx) // followACLFile repeats it
	return e.RecheckSubscriptions(ctx)
}
