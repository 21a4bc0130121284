package tools

import (
	"strings"
	"testing"
)

// hashedPart is hashedKey for any part. value must be in canonical form.
func hashedPart(part, value string) string {
	return part + strings.TrimPrefix(hashedKey("", value), "header:")
}

func TestTheNamedRuleChoosesTheKey(t *testing.T) {
	counters := map[string]string{"keys": hashedKey("X-Api-Key", "alice"), "users": "header:X-User=alice", "teams": "header:X-Team=alice"}
	for rule, own := range counters {
		for _, used := range []string{"", "alice", counters["keys"], counters["users"]} {
			d := newDeskWithRules(t, keyRule, "{name: users, policy: api, key: header:X-User}", "{name: teams, policy: api, key: header:X-Team}")
			if used != "" {
				d.want("call LIMIT api "+used, "ok")
			}
			d.want("grant "+rule+":alice 5 --id c", "Granted 5 to api:"+own, "exit 0")
			d.want("block "+rule+":alice", "api:"+own+" is denied", "exit 0")
			d.want("call LIMIT api alice", "!blocked")
			for _, counter := range counters {
				d.want("call LIMIT api "+counter, map[bool]string{true: "blocked", false: "!blocked"}[counter == own])
			}
			d.want("unblock "+rule+":alice", "exit 0")
			d.want("override", "!api:")
		}
	}
}

func TestTheNamedRuleSparesOtherCounters(t *testing.T) {
	d := newDeskWithRules(t, "{name: files, policy: api, key: [header:X-User, path]}", "{name: users, policy: api, key: header:X-User}", "{name: net, policy: api, key: ip}")
	own := []string{"call", "LIMIT", "api", "header:X-User(3)=ann path=/a"}
	d.want("call LIMIT api ann", "ok")
	d.want("call LIMIT api header:X-User=ann", "ok")
	for _, line := range []string{"block files:ann", "grant files:ann 1 --id a", "block net:ann", "grant net:ann 1 --id a"} {
		d.want(line, "no request can match", "exit 1")
	}
	d.want("why files:ann", "files:ann passes", "!(files)", "exit 0")
	d.wantArgs(own, "ok")
	d.want("why files:ann", "path=/a", "!(files)", "exit 1")
	d.want("block files:ann", "composite", "exit 1")
	d.want("unblock files:ann --reset", "exit 0")
	d.wantArgs(own, "ok")
	d.want("call LIMIT api ann", "quota")
	d.want("call LIMIT api header:X-User=ann", "quota")
}

func TestAValueAsItAppearsInAURL(t *testing.T) {
	for part, counter := range map[string]string{
		"query:api_key": hashedPart("query:api_key", "sk_j+="),
		"param:token":   hashedPart("param:token", "sk_j+="),
		"query:user":    "query:user=sk_j+=",
		"param:id":      "param:id=sk_j+=",
	} {
		for name, limit := range map[string]string{"api": "policy: api", "@qry": "limit: fixed-window 1 1d"} {
			d := newDeskWithRules(t, "{name: qry, match: {path: '/{id}/{token}'}, key: "+part+", "+limit+"}")
			for range 2 { // before and after the first request
				for _, typed := range []string{"qry:sk_J%2B=", "qry:sk_J+=", "qry:" + part + "=sk_J%2B=", name + ":sk_J%2b%3D"} {
					d.want("block "+typed, "exit 0")
					d.want("call LIMIT "+name+" "+counter+" 1 PEEK", "blocked")
					d.want("unblock "+typed, "exit 0")
					d.want("override", "!"+name+":")
				}
				d.want("call LIMIT "+name+" "+counter, "!blocked")
			}
			d.want("why qry:sk_J%2B=", "exit 1")
		}
	}
}

func TestAValueThatContainsAnEscape(t *testing.T) {
	d := newDeskWithRules(t, "{policy: api, key: query:user}", "{policy: api, key: header:X-User}")
	d.want("block api:a%2Fb", "ambiguous", "api:query:user=a/b", "api:header:X-User=a%2Fb", "exit 1")
	d.want("call LIMIT api header:X-User=a/b", "ok")
	d.want("call LIMIT api query:user=a%2fb", "ok")
	d.want("grant api:a%2Fb 1 --id a", "Granted 1 to api:query:user=a%2fb", "exit 0")
	d.want("call LIMIT api query:user=a/b", "ok")
	d.want("block api:a%2Fb", "ambiguous", "api:query:user=a/b", "api:query:user=a%2fb", "exit 1")
	d.want("block api:query:user=a%2fb", "exit 0")
	d.want("call LIMIT api query:user=a/b", "quota")
	d.want("block api:header:X-User=c%2Fd", "api:header:X-User=c%2Fd is denied", "exit 0")
}

func TestASearchForACredentialFromAURL(t *testing.T) {
	d := newDeskWithRules(t, "{policy: api, key: query:api_key}")
	d.want("call LIMIT api "+hashedPart("query:api_key", "sk_j+="), "ok")
	d.want("why sk_J%2B=", "is denied", "exit 1")
}

func TestRulesThatOnlyASidecarHas(t *testing.T) {
	for _, counter := range []string{"header:X-Api-Key=" + apiKey, hashedKey("X-Api-Key", apiKey), hashedPart("shop,api_key", apiKey)} {
		d := newDesk(t, "POLICY SET q calendar-window 1 month")
		want := d.wantUnlogged
		if strings.Contains(counter, apiKey) {
			want = func(line string, texts ...string) { d.want(line, texts...) }
		}
		d.want("call LIMIT q "+counter, "ok")
		d.want("call LIMIT q acme", "ok")
		want("why q:"+apiKey, "exit 1")
		want("grant q:"+apiKey+" 5 --id s1", "Granted 5 to q:"+counter, "exit 0")
		want("block q:"+apiKey, "exit 0")
		d.want("call LIMIT q "+counter, "blocked")
		want("unblock q:"+apiKey, "exit 0")
		d.want("override", "!q:")

		d.want("grant q:acme 5 --id s2", "Granted 5 to q:acme ", "exit 0")
		d.want("block q:acme", "exit 0")
		d.want("call LIMIT q acme", "blocked")
		d.want("grant q:unseen 5 --id s3", "ambiguous", "q:(plain)=", "exit 1")
	}
}

func TestACompositeKeyThatOnlyASidecarBuilds(t *testing.T) {
	d := newDesk(t, "POLICY SET q calendar-window 1 month")
	counter := hashedKey("X-Api-Key", apiKey) + " path=/a"
	d.wantArgs([]string{"call", "LIMIT", "q", counter}, "ok")
	d.wantUnlogged("block q:"+apiKey, "composite", counter, "exit 1")
}

func TestAWholeKeyAsAnOperatorWritesIt(t *testing.T) {
	d := newDeskWithRules(t, keyRule, "{policy: api, key: header:X-User}", "{policy: api, key: [header:X-Api-Key, path]}", "{policy: api, key: [header:X-Team, path]}")
	for typed, counter := range map[string]string{
		"header:x-api-key=zq_B":            hashedKey("X-Api-Key", "zq_B"),
		hashedKey("x-api-key", "zq_C"):     hashedKey("X-Api-Key", "zq_C"),
		"header:x-user=Ann":                "header:X-User=Ann",
		"header:X-Api-Key=zq_L path=/co/a": hashedKey("X-Api-Key", "zq_L") + " path=/co/a",
		"header:x-team=a b path=/co/a":     "header:X-Team(3)=a b path=/co/a",
	} {
		check := []string{"call", "LIMIT", "api", counter}
		d.wantArgs(check, "ok")
		d.wantArgs([]string{"why", "api:" + typed}, "api:"+counter+" is denied", "exit 1")
		d.wantArgs([]string{"block", "api:" + typed}, "exit 0")
		d.wantArgs(check, "blocked")
	}
}
