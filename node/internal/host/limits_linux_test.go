package host

import (
	"slices"
	"syscall"
	"testing"

	"github.com/prometheus/procfs"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestResourceLimitsLimitMemory(t *testing.T) {
	for name, resource := range map[string]int{"RLIMIT_AS": syscall.RLIMIT_AS, "RLIMIT_DATA": syscall.RLIMIT_DATA} {
		var before syscall.Rlimit
		testkit.Must(t, syscall.Getrlimit(resource, &before))
		limit := min(before.Cur, 1<<50) // too high to affect the other tests
		testkit.Must(t, syscall.Setrlimit(resource, &syscall.Rlimit{Cur: limit, Max: before.Max}))
		got := addressSpaceLimit()
		testkit.Must(t, syscall.Setrlimit(resource, &before))
		if got == 0 || got >= limit {
			t.Errorf("%s: got %d, want somewhat less than %d", name, got, limit)
		}
	}
}

func TestCgroupsIncludeTheirParents(t *testing.T) {
	for _, c := range []struct {
		groups []procfs.Cgroup
		want   []string
	}{
		{nil, []string{"/m"}},
		{[]procfs.Cgroup{{Path: "/a.slice/b"}}, []string{"/m/a.slice/b", "/m/a.slice", "/m"}},
		{[]procfs.Cgroup{{Path: "/../outside"}}, []string{"/m/outside", "/m"}},
		{
			[]procfs.Cgroup{{Controllers: []string{"pids"}, Path: "/x"}, {Controllers: []string{"cpu", "cpuacct"}, Path: "/a/b"}},
			[]string{"/m/cpu/a/b", "/m/cpu/a", "/m/cpu", "/m"},
		},
	} {
		if got := listCgroupDirs(c.groups, "/m", "cpu"); !slices.Equal(got, c.want) {
			t.Errorf("%v: got %v, want %v", c.groups, got, c.want)
		}
	}
}
