package page

import "testing"

func TestKeysOfAnotherDatabase(t *testing.T) {
	x := newTester(t)
	x.do("SELECT 3\nTHROTTLE alice 1 1/h")
	for path, want := range map[string]int{"/api/keys?part=alice&db=3": 1, "/api/keys?part=alice": 0} {
		if got := get[struct{ Keys []any }](x, path); len(got.Keys) != want {
			t.Errorf("%s finds %v, want %d keys", path, got.Keys, want)
		}
	}
}
