package peer

import (
	"encoding/json"
	"testing"
)

func TestTheProbedAddressStaysOffTheWire(t *testing.T) {
	const want = `{"ID":"","Node":"","Addr":"","Cluster":"","Member":false,"Join":null,"Expect":0,"Level":0,` +
		`"Servers":null,"Leader":"","LeaderAddr":"","Import":false}`
	got, err := json.Marshal(Info{ProbedAddr: "n1:7390"})
	if err != nil || string(got) != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}
