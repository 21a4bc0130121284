package persist

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

func TestInspectTellsWhatIsThere(t *testing.T) {
	dir, _ := sample(t)
	path := filepath.Join(dir, FileName)
	before, _ := os.ReadFile(path)
	var short, long bytes.Buffer
	if err := Inspect(dir, &short, InspectOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := Inspect(path, &long, InspectOptions{Keys: true}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		path, "format:          1\n", "by stint test", "latest decision: 2023-11-14T22:13:33Z", "generation ", "(eras: ", "verified:        yes",
		"db0:             20 keys, 4 bucket, 4 fixed, 4 leak, 4 log, 4 sliding\n", "db2:", "policies:        3\n", "db3:             2 keys, 1 bucket, 1 leases\n",
	} {
		if !strings.Contains(short.String(), want) {
			t.Errorf("the summary lacks %q:\n%s", want, &short)
		}
	}
	if !strings.HasPrefix(long.String(), short.String()) {
		t.Error("with keys, the summary is another")
	}
	if n := strings.Count(long.String(), " limit="); n != 61 && n != 62 {
		t.Errorf("%d keys are told of", n)
	}
	if want := `db0 "key 12" fixed limit=100 period=1d used=`; !strings.Contains(long.String(), want) {
		t.Errorf("the keys lack %q:\n%s", want, &long)
	}
	var names []string
	for _, m := range regexp.MustCompile(`(?m)^(db\d+ "[^"]+") \S+ limit=\d+ (rate|period|ttl)=(\S+) `).FindAllStringSubmatch(long.String(), -1) {
		names = append(names, m[1])
		// What is shown can be given again.
		ok := false
		if m[2] == "rate" {
			_, ok = limit.ParseRate([]byte(m[3]))
		} else {
			_, ok = limit.ParsePeriod([]byte(m[3]))
		}
		if !ok {
			t.Errorf("no command reads the %s %s of %s", m[2], m[3], m[1])
		}
	}
	if len(names) < 61 || !slices.IsSorted(names) {
		t.Errorf("%d keys are not sorted: %q", len(names), names)
	}
	if after, _ := os.ReadFile(path); !bytes.Equal(before, after) {
		t.Error("inspecting changed the file")
	}
}
