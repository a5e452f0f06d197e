package node

import (
	"context"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
)

// certificateInterval is the time between two checks of the listeners' files. A renewal takes two checks.
const certificateInterval = 10 * time.Second

// followCertificates loads renewed certificates, and opens the listeners whose files have returned.
func (n *Node) followCertificates(ctx context.Context) {
	watcher := certs.Watcher{
		Renewed: func(c certs.InUse) {
			n.logging.Always.Info("renewed certificate loaded", "node", n.name, "listener", c.Listener, "file", c.Files.CertFile)
		},
		Report: func(listener string, err error) { _ = n.reportReload(listener, err) }, // it returns the same error
	}
	for {
		_ = n.retryListeners()     // an alarm has the errors
		n.reportMissingListeners() // a gateway may have been loaded or unloaded
		all := n.certificates()
		watcher.Check(all)
		changes := watcher.DescribeChanges()
		if changes != "" {
			changes += "; correct the files, or if that is intended, run lacewing ctl reload certificates --all-nodes"
		}
		admin.SetAlarm(n.engine.Alarms(), alarm.CertificateChanged.New(changes))
		setup, _ := n.meta.Setup() // applying the configuration reports the error
		admin.SetAlarm(n.engine.Alarms(), alarm.ImportedCopy.New(strings.Join(imports.ListCopies(n.Config(), setup), ", ")))
		for _, f := range n.watchedCertificates() {
			f.Changed() // the first call for a new listener records the version that it has loaded
		}
		select {
		case <-n.engine.Scheduler().NextAt(periodic.SteadyIf(len(all) > 0, periodic.Relaxed), certificateInterval, nil):
		case <-ctx.Done():
			return
		}
	}
}
