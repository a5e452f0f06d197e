package migrate

import (
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestPrivateEtcOfTheWorkingDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	if os.Geteuid() == 0 { // root can search any directory
		const nobody = 65534
		testkit.Must(t, os.Chown(".", nobody, nobody))
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		testkit.Must(t, syscall.Setfsuid(nobody))
		defer func() { testkit.Must(t, syscall.Setfsuid(0)) }()
	}
	testkit.Must(t, os.Mkdir("etc", 0))
	for _, name := range []string{"own.conf", "rules.conf"} {
		testkit.WriteFile(t, name, []byte("\n"))
	}
	const rules = config.ACLFileKey + "=rules.conf"
	for name, c := range map[string]struct {
		o      config.LoadOptions
		starts bool
	}{
		"both files elsewhere": {config.LoadOptions{File: "own.conf", Set: []string{rules}}, true},
		"no ACL file":          {config.LoadOptions{File: "own.conf"}, false},
		"no main file":         {config.LoadOptions{Set: []string{rules}}, false},
		"a chosen translation": {config.LoadOptions{File: "own.conf", Set: []string{rules, config.EMQX5Key + "=on"}}, false},
		"a named directory":    {config.LoadOptions{File: "own.conf", Set: []string{rules}, Environ: []string{"EMQX_ETC_DIR=etc"}}, false},
	} {
		_, err := config.Load(table(), Prepare(table(), c.o))
		if c.starts && err != nil || !c.starts && (err == nil || !strings.Contains(err.Error(), "base.hocon")) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
