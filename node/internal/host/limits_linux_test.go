package host

import (
	"path/filepath"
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

func TestUnusualLinesInMeminfo(t *testing.T) {
	const total, available = "MemTotal:   3000 kB\n", "MemAvailable:   1000 kB\n"
	defer func(path string) { meminfoPath = path }(meminfoPath)
	for _, c := range []struct {
		name, text  string
		total, used uint64 // in kB
	}{
		{"usual", total + available + "HugePages_Total:  0\n", 3000, 2000},
		{"empty line", total + "\n" + available + "\n", 3000, 2000},
		{"name without a value", "Cached:\n" + total + available, 3000, 2000},
		{"value that touches its name", total + "VmallocTotal:34359738367 kB\n" + available, 3000, 2000},
		{"table before the values", "   total:  used:  free:\nMem:  3072000 2048000 1024000\n" + total + available, 3000, 2000},
		{"old kernel", total, 3000, 0},
		{"more available than there is", total + "MemAvailable: 4000 kB\n", 3000, 0},
		{"underflow", total + "MemAvailable: 18446744073709551000 kB\n", 3000, 0},
		{"empty file", "", 0, 0},
	} {
		meminfoPath = testkit.WriteFile(t, filepath.Join(t.TempDir(), "meminfo"), []byte(c.text))
		if total, used := machineMemory(), machineMemoryUsed(); total != c.total<<10 || used != c.used<<10 {
			t.Errorf("%s: got %d bytes with %d in use, want %d kB with %d in use", c.name, total, used, c.total, c.used)
		}
	}
}
