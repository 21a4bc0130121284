// Package memcap finds how much memory the system lets this process use: the least of its cgroups' limits and its
// resource limits.
package memcap

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Cap is a limit on the memory of the process. The zero value is no limit.
type Cap struct {
	Bytes  int64
	Source string // the file or the resource limit that sets the cap
}

// Values of Cap.Source for the two resource limits.
const dataLimit, spaceLimit = "RLIMIT_DATA", "RLIMIT_AS"

// CountsMappings reports whether mappings count against the cap even if they are not used.
func (c Cap) CountsMappings() bool { return c.Source == dataLimit || c.Source == spaceLimit }

// unlimited is the size, in bytes, from which a limit counts as no limit. cgroup v1 reports "no limit" as the
// largest multiple of the page size.
const unlimited = 1 << 60

// lowerTo sets the cap to the given size if that is lower. It ignores sizes that mean "no limit".
func (c *Cap) lowerTo(bytes int64, source string) {
	if bytes > 0 && bytes < unlimited && (c.Bytes == 0 || bytes < c.Bytes) {
		*c = Cap{bytes, source}
	}
}

// Find returns the cap of this process. Call it before the heap grows. Limits that cannot be read are ignored.
func Find() Cap {
	data, space := rlimits()
	return findCap(os.DirFS("/"), data, space)
}

// findCap implements Find. rlimitData and rlimitAS are in bytes, or 0 if unlimited.
func findCap(root fs.FS, rlimitData, rlimitAS int64) (c Cap) {
	c.applyCgroupLimits(root)
	// Resource limits also count unused mappings, so subtract those. The runtime has already reserved more than a
	// gigabyte of address space.
	status := readFileOrEmpty(root, "/proc/self/status")
	left := func(limit int64, mapped, used string) int64 {
		return max(1, limit-max(0, parseIntField(status, mapped)-parseIntField(status, used))<<10)
	}
	if rlimitData > 0 {
		c.lowerTo(left(rlimitData, "VmData:", "RssAnon:"), dataLimit) // RssAnon excludes the program's code, which is resident but not part of VmData
	}
	if rlimitAS > 0 {
		// Use half, because the mapping of the state file takes as much address space as the heap.
		c.lowerTo(max(1, left(rlimitAS, "VmSize:", "VmRSS:")/2), spaceLimit)
	}
	return c
}

// applyCgroupLimits lowers the cap to the limits of the process's memory cgroup and all its visible ancestors. It
// reads cgroup v1 and v2, because a hybrid system may use either.
func (c *Cap) applyCgroupLimits(root fs.FS) {
	mounts := readFileOrEmpty(root, "/proc/self/mountinfo")
	for line := range strings.Lines(readFileOrEmpty(root, "/proc/self/cgroup")) {
		f := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3) // hierarchy, controllers, path
		switch {
		case len(f) < 3:
		case f[1] == "":
			for _, dir := range cgroupAncestorDirs(mounts, "cgroup2", f[2]) {
				c.applyLimitFile(root, path.Join(dir, "memory.max"))
				c.applyLimitFile(root, path.Join(dir, "memory.high")) // the kernel throttles the process above memory.high
			}
		case hasMemoryController(f[1]):
			for _, dir := range cgroupAncestorDirs(mounts, "cgroup", f[2]) {
				c.applyLimitFile(root, path.Join(dir, "memory.limit_in_bytes"))
				stat := path.Join(dir, "memory.stat") // the hierarchical limit covers ancestors that a container cannot see
				c.lowerTo(parseIntField(readFileOrEmpty(root, stat), "hierarchical_memory_limit"), stat)
			}
		}
	}
}

func (c *Cap) applyLimitFile(root fs.FS, name string) {
	if n, err := strconv.ParseInt(strings.TrimSpace(readFileOrEmpty(root, name)), 10, 64); err == nil { // the file contains "max" if there is no limit
		c.lowerTo(n, name)
	}
}

// unescape undoes the escapes of paths in mountinfo.
var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// cgroupAncestorDirs returns the directories of a cgroup and of its ancestors, under each mount of its file system.
// A container's mount shows only a subtree.
func cgroupAncestorDirs(mountinfo, fsType, cgroup string) (dirs []string) {
	for line := range strings.Lines(mountinfo) {
		before, after, _ := strings.Cut(line, " - ")
		mount, system := strings.Fields(before), strings.Fields(after) // see proc_pid_mountinfo(5)
		if len(mount) < 5 || len(system) < 3 || system[0] != fsType || (fsType == "cgroup" && !hasMemoryController(system[2])) {
			continue
		}
		subtree, point := unescape.Replace(mount[3]), unescape.Replace(mount[4])
		below, inside := strings.CutPrefix(cgroup+"/", strings.TrimSuffix(subtree, "/")+"/")
		if !inside || strings.HasPrefix(below, "../") { // "../" means that the cgroup is outside the cgroup namespace
			continue
		}
		for dir := path.Clean("/" + below); dir != "/"; dir = path.Dir(dir) {
			dirs = append(dirs, path.Join(point, dir))
		}
		dirs = append(dirs, point)
	}
	return dirs
}

func hasMemoryController(list string) bool {
	return slices.Contains(strings.Split(list, ","), "memory")
}

// parseIntField finds the line whose first field is name, and returns the number that follows, or 0.
func parseIntField(text, name string) int64 {
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == name {
			n, _ := strconv.ParseInt(f[1], 10, 64)
			return n
		}
	}
	return 0
}

func readFileOrEmpty(root fs.FS, name string) string {
	text, _ := fs.ReadFile(root, strings.TrimPrefix(name, "/"))
	return string(text)
}
