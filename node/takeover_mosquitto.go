package node

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file has what a node does only if it runs a mosquitto.conf: its password file, and the alarms that say where its files are no longer in charge.

// findFileUser returns a user of the password file. Those users exist only in the loaded configuration.
func (t *takeover) findFileUser(name string) (raftstore.Credential, bool) {
	c, exists := t.fileUsers()[name]
	return c, exists
}

// citeMosquitto returns the citation for the rules in a file. A reload can move the operator's lines and leave that file as it is.
func (t *takeover) citeMosquitto(file string) acl.Citation {
	if t.loaded().Mosquitto() == nil {
		return nil
	}
	return func(line, topic int, isPublish bool) string {
		cfg := t.loaded()
		if !cfg.IsTranslatedFile(config.ACLFileKey) || cfg.Path(config.ACLFileKey) != file {
			return ""
		}
		return cfg.Mosquitto().CiteRule(line, topic, isPublish)
	}
}

// fileUsers returns the users of the password file. The caller must not change the map.
func (t *takeover) fileUsers() map[string]raftstore.Credential {
	t.fileUsersMu.RLock()
	defer t.fileUsersMu.RUnlock()
	return t.startupData().FileUsers
}

// passwordFile describes mosquitto's password file, if the node runs one.
func (t *takeover) passwordFile() access.PasswordFile {
	if m := t.loaded().Mosquitto(); m != nil {
		return access.PasswordFile{Path: m.PasswordFile, Users: t.fileUsers()}
	}
	return access.PasswordFile{}
}

// applyPasswordFile disconnects the clients that the reloaded password file does not admit. previous is the configuration before the reload.
func (t *takeover) applyPasswordFile(ctx context.Context, previous *config.Config) error {
	m := t.loaded().Mosquitto()
	if m == nil {
		return nil
	}
	if m.HasPasswords && !previous.Mosquitto().HasPasswords {
		t.passwordsSince.Store(new(time.Now()))
	}
	t.noteRemovedUsers(previous)
	signal(t.reloaded)
	t.releaseFileUsers(previous)
	return t.engine.RecheckLogins(context.WithoutCancel(ctx))
}

// noteRemovedUsers records the users that a reload has removed from the password file. previous is the configuration before that reload.
func (t *takeover) noteRemovedUsers(previous *config.Config) {
	for name := range imports.StartupDataOf(previous.Translation()).FileUsers {
		if _, exists := t.findFileUser(name); !exists {
			t.removedUsers.Store(name, nil)
		}
	}
}

// releaseFileUsers frees the users of a configuration that a reload has replaced. Many components keep the one that they started with.
func (t *takeover) releaseFileUsers(previous *config.Config) {
	t.fileUsersMu.Lock()
	defer t.fileUsersMu.Unlock()
	if before := imports.StartupDataOf(previous.Translation()); before != t.startupData() {
		before.FileUsers = nil
	}
}

// isRemovedUser reports whether a reload has removed a user from the password file, and no user of that name exists now.
func (t *takeover) isRemovedUser(name string) bool {
	if _, wasRemoved := t.removedUsers.Load(name); !wasRemoved {
		return false
	}
	_, isInFile := t.findFileUser(name)
	_, isStored := t.layers.meta.View().Credential("auth_username", name)
	return !isInFile && !isStored
}

// predatesPasswordFile reports whether a client has sent its username before a reload added the password file, so that nothing has verified it.
func (t *takeover) predatesPasswordFile(l engine.Login) bool {
	since := t.passwordsSince.Load()
	return since != nil && l.Account == engine.NoAccount && l.Username != "" && !l.ConnectedAt.IsZero() && l.ConnectedAt.Before(*since)
}

// followFiles keeps the alarms current until ctx ends.
func (t *takeover) followFiles(ctx context.Context) {
	if t.loaded().Mosquitto() == nil {
		return
	}
	hidden := map[string]string{}
	if text, err := os.ReadFile(t.layers.data.File(datadir.HiddenUsersFile)); err == nil {
		_ = json.Unmarshal(text, &hidden) // the users that are still hidden are found again
	}
	for {
		users, rules := t.layers.meta.Watch(raftstore.Credentials), t.layers.meta.Watch(raftstore.AccessRules)
		began := time.Now()
		t.reportReplacedACLFile()
		hidden = t.reportHiddenUsers(hidden)
		periodic.Sleep(ctx, 20*time.Since(began)) // a script that adds users must not keep a CPU busy
		select {
		case <-users:
		case <-rules:
		case <-t.reloaded:
		case <-ctx.Done():
			return
		}
	}
}

func (t *takeover) reportReplacedACLFile() {
	file, summary := t.loaded().Mosquitto().ACLFile, ""
	if _, hasRules := t.layers.meta.View().AccessRules(); hasRules && file != "" {
		summary = "the cluster's access rules are in use, so " + file + " and its changes have no effect"
	}
	admin.SetAlarm(t.engine.Alarms(), alarm.ACLFileReplaced.New(summary))
}

// reportHiddenUsers names the stored users that the password file hides, and those that it has hidden or that were imported, and whose
// password is unchanged. before and the result are the content of datadir.HiddenUsersFile.
func (t *takeover) reportHiddenUsers(before map[string]string) map[string]string {
	file, view := t.passwordFile(), t.layers.meta.View()
	saltOf := func(name string) (string, bool) {
		c, isStored := view.Credential("auth_username", name)
		return fmt.Sprintf("%x", c.Salt), isStored
	}
	hidden, outliving := map[string]string{}, map[string]string{}
	for name := range file.Users {
		if salt, isStored := saltOf(name); isStored {
			hidden[name] = salt
		}
	}
	for name, was := range before {
		_, isHidden := hidden[name]
		if salt, isStored := saltOf(name); isStored && salt == was && !isHidden {
			outliving[name] = salt
		}
	}
	for _, name := range imports.ListImportedUsers(view) {
		if _, isHidden := hidden[name]; !isHidden && file.Path != "" {
			outliving[name], _ = saltOf(name)
		}
	}
	describe := func(users map[string]string, effect string) string {
		if len(users) == 0 {
			return ""
		}
		names := fmt.Sprintf("%.100q", sortedKeys(users)[:min(len(users), 5)])
		return fmt.Sprintf("these stored users %s: %s (%d in total)", effect, strings.Trim(names, "[]"), len(users))
	}
	admin.SetAlarm(t.engine.Alarms(), alarm.UserHidden.New(describe(hidden, "have no effect, because "+file.Path+" has their names")))
	admin.SetAlarm(t.engine.Alarms(), alarm.UserOutlivesFile.New(describe(outliving, "can still log in, although their lines in the password file are gone")))

	maps.Copy(hidden, outliving)
	if !maps.Equal(hidden, before) {
		text, _ := json.Marshal(hidden) // strings are always valid
		if err := atomicfile.WriteFile(t.layers.data.File(datadir.HiddenUsersFile), text, 0o600); err != nil {
			t.layers.log.Error("cannot record which users the password file hides: an alert may be missing after a restart", "err", err)
		}
	}
	return hidden
}
