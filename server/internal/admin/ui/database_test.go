package ui

import (
	"slices"
	"testing"

	"github.com/stint-dev/stint/server/operate"
)

func TestKeysOfAnotherDatabase(t *testing.T) {
	x := newTester(t)
	x.do("EVAL redis.call('SELECT',3);return(redis.call('THROTTLE','alice',1,'1/h')) 0")
	for path, want := range map[string]int{"/api/keys?db=3": 1, "/api/keys": 0} {
		if got := post[searchView](x, path, "part", "alice"); len(got.Keys) != want {
			t.Errorf("%s finds %v, want %d keys", path, got.Keys, want)
		}
	}
}

func TestAKeyThatIsSpentInAnotherDatabase(t *testing.T) {
	x := newTester(t)
	x.do("POLICY SET api 1 1/h\nEVAL redis.call('SELECT',3);return(redis.call('LIMIT','api','alice')) 0")
	k := post[operate.Key](x, "/api/inspect?db=1", "key", "api:alice")
	if !slices.Equal(k.OtherDatabases, []int{3}) || k.Why != "It has no usage in database 1: the only unit is left." || len(k.Warnings) != 1 {
		t.Errorf("%+v", k)
	}
}
