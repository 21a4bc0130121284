package page

import "testing"

func TestKeysOfAnotherDatabase(t *testing.T) {
	x := newTester(t)
	x.do("EVAL redis.call('SELECT',3);return(redis.call('THROTTLE','alice',1,'1/h')) 0")
	for path, want := range map[string]int{"/api/keys?part=alice&db=3": 1, "/api/keys?part=alice": 0} {
		if got := get[struct{ Keys []any }](x, path); len(got.Keys) != want {
			t.Errorf("%s finds %v, want %d keys", path, got.Keys, want)
		}
	}
}
