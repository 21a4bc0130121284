package engine_test

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
)

var update = flag.Bool("update", false, "draw docs/algorithms.svg anew instead of comparing it")

// algorithms are the limits of the picture: all allow 10 requests a minute.
var algorithms = []struct {
	name, note string
	decide     func(*engine.Tx) (limit.Result, error)
}{
	{"token-bucket", "bursts, then a rate", func(tx *engine.Tx) (limit.Result, error) {
		return tx.Throttle([]byte("bucket"), tenAMinute, 1, limit.Consume)
	}},
	{"leaky-bucket", "requests wait their turn", func(tx *engine.Tx) (limit.Result, error) {
		return tx.Leak([]byte("leak"), tenAMinute, 1, limit.Consume)
	}},
	{"fixed-window", "a new start each minute", window(limit.KindFixed)},
	{"sliding-window", "no jump at the minute", window(limit.KindSliding)},
	{"sliding-log", "exact for any 60 s", window(limit.KindLog)},
}

var tenAMinute = limit.BucketLimit{Capacity: 10, Rate: limit.Rate{Count: 10, Period: int64(time.Minute)}}

func window(kind limit.Kind) func(*engine.Tx) (limit.Result, error) {
	return func(tx *engine.Tx) (limit.Result, error) {
		return tx.Window(kind, []byte{byte(kind)}, limit.WindowLimit{Limit: 10, Period: int64(time.Minute)}, 1, limit.Consume)
	}
}

const shownSeconds = 180

// passes sends requests at the given seconds, and returns the seconds at which they pass.
// A request that is told to wait passes after the wait.
func passes(t *testing.T, requests []int, decide func(*engine.Tx) (limit.Result, error)) (seconds []int) {
	t.Helper()
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	start := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, second := range requests {
		tx := ks.Begin(start.Add(time.Duration(second) * time.Second).UnixNano())
		r, err := decide(tx)
		tx.End()
		if err != nil {
			t.Fatal(err)
		}
		if at := second + int(r.WaitMs/1000); r.Allowed == 1 && at <= shownSeconds {
			seconds = append(seconds, at)
		}
	}
	slices.Sort(seconds)
	return seconds
}

// TestDocumentPictureIsCurrent draws how each algorithm answers bursts and a steady
// stream, and compares it with the picture in docs. With -update it writes the picture.
func TestDocumentPictureIsCurrent(t *testing.T) {
	var bursts, steady []int
	for _, second := range []int{50, 70, 130} {
		bursts = append(bursts, slices.Repeat([]int{second}, 20)...)
	}
	for second := 0; second < shownSeconds; second += 3 {
		steady = append(steady, second)
	}
	var b strings.Builder
	b.WriteString(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 490" width="800" height="490" role="img" aria-label="How many requests pass in three minutes, by algorithm, when the limit is 10 a minute">
<style>
text{font:14px system-ui,-apple-system,"Segoe UI",sans-serif;fill:#1f2328}.name{font-weight:600}.note{font-size:12px}
.back{fill:#f6f8fa}path{fill:none;stroke:#0969da;stroke-width:2;vector-effect:non-scaling-stroke}.grid{stroke:#c8ced5;stroke-width:1}
@media (prefers-color-scheme:dark){text{fill:#f0f6fc}.back{fill:#212830}path{stroke:#58a6ff}.grid{stroke:#4d5662}}
</style>
<rect class="back" width="800" height="490" rx="8"/>
<text x="16" y="28" class="name">Limit: 10 a minute</text><text x="180" y="28" class="name">A burst of 20, three times</text><text x="500" y="28" class="name">A request every 3 seconds</text>
`)
	for row, a := range algorithms {
		bottom := 108 + row*86
		fmt.Fprintf(&b, `<text x="16" y="%d" class="name">%s</text><text x="16" y="%d" class="note">%s</text>`+"\n", bottom-30, a.name, bottom-12, a.note)
		for column, requests := range [][]int{bursts, steady} {
			left := 180 + column*320
			passed := passes(t, requests, a.decide)
			// Units of the path are seconds and requests.
			fmt.Fprintf(&b, `<path class="grid" d="M%d %dh270m-180 0v-64m90 0v64"/><path transform="matrix(1.5 0 0 -1.5 %d %d)" d="M0 0`, left, bottom, left, bottom)
			for i, at := 0, 0; i < len(passed); {
				n := i
				for n < len(passed) && passed[n] == passed[i] {
					n++
				}
				fmt.Fprintf(&b, "h%dv%d", passed[i]-at, n-i)
				i, at = n, passed[i]
			}
			fmt.Fprintf(&b, `H%d"/><text x="%d" y="%d">%d</text>`+"\n", shownSeconds, left+276, bottom-len(passed)*3/2+5, len(passed))
		}
	}
	b.WriteString(`<text x="16" y="476" class="note">lines: requests that passed</text><text x="252" y="476" class="note">1 min</text><text x="342" y="476" class="note">2 min</text><text x="572" y="476" class="note">1 min</text><text x="662" y="476" class="note">2 min</text>
</svg>
`)
	const file = "../docs/algorithms.svg"
	if *update {
		if err := os.WriteFile(file, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if shown, err := os.ReadFile(file); err != nil || string(shown) != b.String() {
		t.Errorf("%s is not what the engine decides: run make docs (%v)", file, err)
	}
}
