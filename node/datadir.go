package node

import (
	"fmt"

	"github.com/lacewing-mqtt/lacewing/internal/fileowner"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/node/internal/upgrade"
)

// warnOtherOwner warns when root runs a node in the directory of another user, such as that of the service.
func (n *Node) warnOtherOwner() {
	if uid, gid, other := fileowner.Other(n.data.Path); other {
		n.logging.Always.Warn("running as root in a data directory of another user, who cannot open the new files",
			"data_dir", startup.Absolute(n.data.Path), "fix", fmt.Sprintf("chown -R %d:%d %s", uid, gid, startup.Absolute(n.data.Path)))
	}
}

// markOpenedDirectory marks the directory, after it has stored the settings that upgrade steps have derived from the absence or the content
// of that mark.
func (n *Node) markOpenedDirectory(settings map[string]string) error {
	err := upgrade.StoreSettings(n.data.Path, settings)
	if err == nil {
		err = n.data.MarkOpened()
	}
	if err != nil {
		return n.data.Unusable(err)
	}
	return nil
}

// SelfSignedName is the issuer of the certificates that a node creates in its data directory.
const SelfSignedName = certs.SelfSignedName
