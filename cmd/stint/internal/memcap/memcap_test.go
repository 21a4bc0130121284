package memcap

import (
	"testing"
	"testing/fstest"
)

const (
	mountV2 = "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
	mountV1 = "37 36 0:33 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n40 36 0:36 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n"
	noneV1  = "9223372036854771712\n"
)

// system takes pairs of a file's name and its text.
func system(cgroup, mountinfo string, files ...string) fstest.MapFS {
	root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(cgroup)}, "proc/self/mountinfo": {Data: []byte(mountinfo)}}
	for i := 0; i < len(files); i += 2 {
		root[files[i][1:]] = &fstest.MapFile{Data: []byte(files[i+1])}
	}
	return root
}

func TestTheLeastLimitOfAllCgroupsIsTheCap(t *testing.T) {
	const v2, v1 = "/sys/fs/cgroup/", "/sys/fs/cgroup/memory/"
	for name, c := range map[string]struct {
		root fstest.MapFS
		want Cap
	}{
		"no proc":          {fstest.MapFS{}, Cap{}},
		"v2 without limit": {system("0::/a\n", mountV2, v2+"a/memory.max", "max\n", v2+"a/memory.high", "max\n"), Cap{}},
		"v2 container":     {system("0::/\n", mountV2, v2+"memory.max", "500\n"), Cap{500, v2 + "memory.max"}},
		"v2 own":           {system("0::/a/b\n", mountV2, v2+"a/b/memory.max", "500\n", v2+"a/memory.max", "900\n"), Cap{500, v2 + "a/b/memory.max"}},
		"v2 parent":        {system("0::/a/b/c\n", mountV2, v2+"a/b/c/memory.max", "900\n", v2+"a/memory.max", "500\n"), Cap{500, v2 + "a/memory.max"}},
		"v2 sibling":       {system("0::/a\n", mountV2, v2+"b/memory.max", "500\n"), Cap{}},
		"v2 high":          {system("0::/a\n", mountV2, v2+"a/memory.max", "900\n", v2+"a/memory.high", "500\n"), Cap{500, v2 + "a/memory.high"}},
		"v2 colon":         {system("0::/a:b\n", mountV2, v2+"a:b/memory.max", "500\n"), Cap{500, v2 + "a:b/memory.max"}},
		"v2 outside":       {system("0::/../a\n", mountV2, v2+"memory.max", "500\n"), Cap{}},
		"v2 mounted elsewhere": {
			system("0::/a\n", `1 2 0:3 / /my\040groups rw - cgroup2 none rw`, "/my groups/a/memory.max", "500"), Cap{500, "/my groups/a/memory.max"},
		},
		"v1 without limit": {system("4:memory:/a\n", mountV1, v1+"a/memory.limit_in_bytes", noneV1, v1+"a/memory.stat", "hierarchical_memory_limit "+noneV1), Cap{}},
		"v1 parent, hybrid": {
			system("4:memory:/a/b\n1:cpu:/c\n0::/\n", mountV1+mountV2, v1+"a/b/memory.limit_in_bytes", noneV1, v1+"a/memory.limit_in_bytes", "500\n", v1+"c/memory.limit_in_bytes", "1\n"),
			Cap{500, v1 + "a/memory.limit_in_bytes"},
		},
		"v1 container": {
			system("4:cpu,memory:/docker/1\n", "1 2 0:3 /docker/1 /sys/fs/cgroup/memory ro - cgroup cgroup rw,cpu,memory\n", v1+"memory.limit_in_bytes", "500\n"),
			Cap{500, v1 + "memory.limit_in_bytes"},
		},
		"v1 mount of another": {
			system("4:memory:/docker/12\n", "1 2 0:3 /docker/1 /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n", v1+"memory.limit_in_bytes", "500\n"), Cap{},
		},
		"v1 hidden parent": {
			system("4:memory:/\n", mountV1, v1+"memory.limit_in_bytes", noneV1, v1+"memory.stat", "cache 1\nhierarchical_memory_limit 500\n"), Cap{500, v1 + "memory.stat"},
		},
	} {
		if got := findCap(c.root, 0, 0); got != c.want {
			t.Errorf("%s: the cap is %v, want %v", name, got, c.want)
		}
	}
}

func TestResourceLimitsLoseWhatIsMappedButUnused(t *testing.T) {
	root := system("0::/\n", mountV2, "/sys/fs/cgroup/memory.max", "1073741824", "/proc/self/status", "VmSize:\t 1058816 kB\nVmRSS:\t   10240 kB\nRssAnon:\t    4096 kB\nVmData:\t   61440 kB\n")
	for _, c := range []struct {
		data, space int64
		want        Cap
	}{
		{550 << 20, 0, Cap{494 << 20, "RLIMIT_DATA"}},
		{550 << 20, 1536 << 20, Cap{256 << 20, "RLIMIT_AS"}},
		{0, 1 << 20, Cap{1, "RLIMIT_AS"}},
		{2 << 30, 8 << 30, Cap{1 << 30, "/sys/fs/cgroup/memory.max"}},
	} {
		if got := findCap(root, c.data, c.space); got != c.want {
			t.Errorf("%d bytes of data and %d of addresses: the cap is %v, want %v", c.data, c.space, got, c.want)
		}
	}
}

func FuzzFind(f *testing.F) {
	f.Add("0::/a\n", mountV2, "500\n")
	f.Add("4:memory:/a\n", mountV1, "hierarchical_memory_limit -1\n")
	f.Fuzz(func(t *testing.T, cgroup, mountinfo, text string) {
		c := findCap(system(cgroup, mountinfo, "/sys/fs/cgroup/a/memory.max", text, "/sys/fs/cgroup/memory/memory.stat", text), 0, 0)
		if c.Bytes < 0 || c.Bytes >= unlimited || (c.Bytes == 0) != (c.Source == "") {
			t.Errorf("the cap is %v", c)
		}
	})
}
