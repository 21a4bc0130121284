package store

import (
	"encoding/json"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// TestNodesOfOtherVersionsReadTheCounts fails when a field that nodes send to each other gets another name.
// Older nodes would take it for 0.
func TestNodesOfOtherVersionsReadTheCounts(t *testing.T) {
	for _, c := range []struct {
		v    any
		want string
	}{
		{Query{true, 1, 2, true, 3, []byte("k"), []byte("p"), true, []byte("k"), true}, `{"Policies":true,"DB":1,"Top":2,"Denied":true,"Refusals":3,"Key":"aw==","Part":"cA==","Used":true,"EraseTraces":"aw==","Logins":true}`},
		{NodeCounts{
			Node:     "n1",
			Policies: []engine.PolicyStats{{Name: "p", Allowed: 1, Refused: 2, Reduced: 3, Banned: 4, Shadowed: 5, Units: 6, Near: 7, Bans: 8}},
			Unnamed:  [2]int64{1, 2},
			Top:      []engine.Heavy{{Key: []byte("k"), Estimate: 1, Bound: 2}},
			Refusals: []engine.Refusals{{Minute: 1, Refused: 2, Reason: policy.ReasonQuota, WaitMs: 3, Cost: 50}},
			Found:    []engine.Refused{{Key: []byte("k"), Minute: 5, Refused: 6, Reason: policy.ReasonBanned, WaitMs: 7}},
			Since:    4,
			Logins:   []RejectedLogins{{Kind: LoginOfUser, User: "u", Count: 8}},
		}, `{"Node":"n1","Policies":[{"Name":"p","Allowed":1,"Refused":2,"Reduced":3,"Banned":4,"Shadowed":5,"Units":6,"Near":7,"Bans":8}],` +
			`"Unnamed":[1,2],"Top":[{"Key":"aw==","Estimate":1,"Bound":2}],"Refusals":[{"Minute":1,"Refused":2,"Reason":2,"WaitMs":3,"Cost":50}],"Found":[{"Key":"aw==","Minute":5,"Refused":6,"Reason":4,"WaitMs":7}],"Since":4,"Logins":[{"Kind":"user","User":"u","Count":8}]}`},
	} {
		if got, err := json.Marshal(c.v); err != nil || string(got) != c.want {
			t.Errorf("%s, %v\nwant %s", got, err, c.want)
		}
	}
}

func TestAQueryForUsedPoliciesLeavesOutTheOthers(t *testing.T) {
	ks, _ := engine.New(engine.Options{Shards: 1})
	tx := ks.Begin(1)
	for _, name := range []string{"idle", "used"} {
		p, _ := policy.Parse([]byte(name), [][]byte{[]byte("5"), []byte("1/h")})
		if err := tx.SetPolicy(p); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := tx.Limit(tx.Policy([]byte("used")), []byte("used:k"), 1, limit.Consume, nil); err != nil {
		t.Fatal(err)
	}
	tx.End()
	all, used := (&Query{Policies: true}).Answer(ks, 1).Policies, (&Query{Policies: true, Used: true}).Answer(ks, 1).Policies
	if len(all) != 2 || len(used) != 1 || used[0] != all[1] {
		t.Errorf("all: %v; used: %v", all, used)
	}
}

func TestAnEmptyPartReachesOtherNodesAsEmpty(t *testing.T) {
	for _, part := range [][]byte{nil, {}} {
		var received Query
		sent, _ := json.Marshal(Query{Part: part})
		if err := json.Unmarshal(sent, &received); err != nil || (received.Part == nil) != (part == nil) {
			t.Errorf("%#v arrives as %#v: %v", part, received.Part, err)
		}
	}
}
