package enforce

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/upgrade"
)

// revisions tracks the changes of the access rules that the engine has been told about.
type revisions struct {
	mu       sync.Mutex
	checksum string        // guarded by mu
	pending  chan struct{} // signals that subscriptions have to be checked
	// hasImplied says that a plugin has set implied filters. Until the plugins have started, it is the value from the last run.
	hasImplied bool // guarded by mu
}

// impliedStamp is part of the checksum while the engine has implied filters.
const impliedStamp = "/implied-filters"

// accessChecksum covers everything in the node's own configuration that decides whether a subscription is allowed.
func (e *Enforcer) accessChecksum() string {
	cfg := e.o.Config()
	text, all := e.rules.inEffect().digest+"/"+cfg.String("mqtt.acl_nomatch"), e.o.Zones(cfg)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		switch isSet := cfg.IsSet("zone." + name + ".enable_acl"); {
		case name == "internal" && !isSet: // its default has changed, which must not count as a change of the rules on every upgraded node
			text += "/internal"
		case name == "internal" && !all[name].EnableACL:
			text += "/internal-off"
		case !all[name].EnableACL:
			text += "/" + name
		}
		if all[name].ACLWideFilters {
			text += "/wide-filters-" + name
		}
	}
	if cfg.Bool(config.TrustUsernamesKey) {
		text += "/any-username"
	}
	if !cfg.Bool(access.ListsKey) {
		text += "/no-lists"
	}
	if style := accesslist.StyleOf(cfg); style.NoDollar {
		text += fmt.Sprintf("/emqx5-%t", style.NextCanDeny)
	}
	if former := e.o.Meta.View().Demotions(); former > 0 { // the sessions of former superusers have not been checked
		text += fmt.Sprint("/demotions-", former)
	}
	if e.revisions.hasImplied {
		text += impliedStamp
	}
	return text + upgrade.ClosedStamp
}

func (e *Enforcer) writeAccessStamp(checksum string, changed int64) {
	if err := atomicfile.WriteFile(e.o.Dir.File(datadir.AccessStampFile), fmt.Appendf(nil, "%s %d\n", checksum, changed), 0o600); err != nil {
		e.o.Log.Warn("cannot record the time of the last change of the access rules", "err", err)
	}
}
