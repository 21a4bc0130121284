package topk

import (
	"math"
	"testing"
)

func TestWatchThatIsOffLooksAtNothing(t *testing.T) {
	w := Off()
	for _, again := range []string{"new", "counted down", "reset"} {
		// It asks for one decision, and then for none in a very long time.
		for i := range 1000 {
			if w.Tick() != (i == 0) {
				t.Fatalf("%s: decision %d", again, i)
			}
			if i == 0 {
				w.Observe(start, 0, 1, []byte("k"), true)
			}
		}
		if w.left != math.MaxInt32-999 || w.Bytes() != 0 || len(top(t, &w, start, false)) != 0 || len(top(t, &w, start, true)) != 0 {
			t.Fatalf("%s: %+v", again, w)
		}
		w.left = 0
		if again == "counted down" {
			w.Reset()
		}
	}
}
