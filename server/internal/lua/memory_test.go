package lua

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// heap returns the bytes that are in use, and those ever allocated.
func heap() (live, total int) {
	var s runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&s)
	return int(s.HeapAlloc), int(s.TotalAlloc)
}

func TestAMachineKeepsLittleBetweenRuns(t *testing.T) {
	var m Machine
	before, _ := heap()
	for i := range 200 {
		if got, err := run(t, &m, fmt.Sprintf("for i = 1, %d do local t = {} end local t = {unpack({}, 1, 7000)} return 1", i)); got != ":1\r\n" {
			t.Fatal(got, err)
		}
	}
	if after, _ := heap(); after-before > 6<<20 {
		t.Errorf("it keeps %d bytes", after-before)
	}
	runtime.KeepAlive(&m)
}

func TestJSONDepthIsBoundedWhateverTheSetting(t *testing.T) {
	for _, source := range []string{
		"cjson.encode_max_depth(2e9) local t = {} t[1] = t cjson.encode(t)",
		"cjson.decode_max_depth(2e9) cjson.decode(string.rep('[', 1e6))",
	} {
		if got, err := run(t, new(Machine), source); !strings.Contains(got, "nest") {
			t.Errorf("%s: %q, %v", source, got, err)
		}
	}
}
