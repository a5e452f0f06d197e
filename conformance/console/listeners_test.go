//go:build integration

package console

import (
	"context"
	"os/exec"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestListeners(t *testing.T) {
	testkit.SkipInMergeCheck(t)
	t.Parallel()
	browser, script := programs(t)
	nodes := cluster(t)
	testkit.Must(t, nodes[0].Store().CreateUser(t.Context(), "ada", "a password", ""))

	ctx, cancel := context.WithTimeout(t.Context(), 12*testkit.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, script, "listeners.mjs", browser, loadBalancer(t, nodes),
		testkit.Address(t), testkit.Address(t), testkit.Certificates(t))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("listeners.mjs: %v\n%s", err, out)
	}
}
