package node

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file raises the alarms that say where mosquitto's files are no longer in charge.

// followMosquittoFiles keeps the alarms current until ctx ends.
func (n *Node) followMosquittoFiles(ctx context.Context) {
	if n.LoadedConfig().Mosquitto() == nil {
		return
	}
	hidden := map[string]string{}
	if text, err := os.ReadFile(n.data.File(datadir.HiddenUsersFile)); err == nil {
		_ = json.Unmarshal(text, &hidden) // the users that are still hidden are found again
	}
	for {
		users, rules := n.meta.Watch(raftstore.Credentials), n.meta.Watch(raftstore.AccessRules)
		began := time.Now()
		n.reportReplacedACLFile()
		hidden = n.reportHiddenUsers(hidden)
		periodic.Sleep(ctx, 20*time.Since(began)) // a script that adds users must not keep a CPU busy
		select {
		case <-users:
		case <-rules:
		case <-n.conf.reloaded:
		case <-ctx.Done():
			return
		}
	}
}

func (n *Node) reportReplacedACLFile() {
	file, summary := n.LoadedConfig().Mosquitto().ACLFile, ""
	if _, hasRules := n.meta.View().AccessRules(); hasRules && file != "" {
		summary = "the cluster's access rules are in use, so " + file + " and its changes have no effect"
	}
	admin.SetAlarm(n.engine.Alarms(), alarm.ACLFileReplaced.New(summary))
}

// reportHiddenUsers names the stored users that the password file hides, and those that it has hidden or that were imported, and whose
// password is unchanged. before and the result are the content of datadir.HiddenUsersFile.
func (n *Node) reportHiddenUsers(before map[string]string) map[string]string {
	file, view := enforcer{n.access, n}.PasswordFile(), n.meta.View()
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
	admin.SetAlarm(n.engine.Alarms(), alarm.UserHidden.New(describe(hidden, "have no effect, because "+file.Path+" has their names")))
	admin.SetAlarm(n.engine.Alarms(), alarm.UserOutlivesFile.New(describe(outliving, "can still log in, although their lines in the password file are gone")))

	maps.Copy(hidden, outliving)
	if !maps.Equal(hidden, before) {
		text, _ := json.Marshal(hidden) // strings are always valid
		if err := atomicfile.WriteFile(n.data.File(datadir.HiddenUsersFile), text, 0o600); err != nil {
			n.log.Error("cannot record which users the password file hides: an alert may be missing after a restart", "err", err)
		}
	}
	return hidden
}
