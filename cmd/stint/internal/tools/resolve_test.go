package tools

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const keyRule = "{name: keys, policy: api, key: secret:X-Api-Key}"

func TestAGrantReachesTheHashedCounter(t *testing.T) {
	hashed := hashedKey("X-Api-Key", apiKey)
	for _, typed := range []string{"api:", "api@pro:", "keys:", "api:header:X-Api-Key="} {
		d := newDeskWithRules(t, keyRule)
		d.wantUnlogged("grant "+typed+apiKey+" 1 --id first", "Granted 1 to api:"+hashed, "exit 0")
		d.want("call LIMIT api "+hashed+" 2", "ok")
		d.wantUnlogged("grant "+typed+apiKey+" 1 --id first", "repeat", "exit 0")
		d.want("call LIMIT api "+hashed, "quota")
		d.wantUnlogged("grant "+typed+apiKey+" 1 --id second", "exit 0")
		d.want("call LIMIT api "+hashed, "ok")
		d.want("usage api", hashed, "!"+apiKey)
	}
}

func TestAValueIsTrimmed(t *testing.T) {
	for rule, counter := range map[string]string{
		keyRule:                             hashedKey("X-Api-Key", apiKey),
		"{policy: api, key: header:X-User}": "header:X-User=" + apiKey,
		"{policy: api, key: ip}":            apiKey,
	} {
		d := newDeskWithRules(t, rule)
		d.want("call LIMIT api "+counter, "ok")
		for _, typed := range []string{"api:V\r", "api:V ", "api: V\t", " api:V\r\n", "V\r"} {
			typed = strings.Replace(typed, "V", apiKey, 1)
			d.wantArgs([]string{"block", typed}, "exit 0")
			d.want("call LIMIT api "+counter, "blocked")
			d.wantArgs([]string{"why", typed}, "blocked", "exit 1")
			d.wantArgs([]string{"override", typed}, counter)
			d.wantArgs([]string{"unblock", typed}, "exit 0")
			d.want("override", "!api:")
		}
		d.wantArgs([]string{"grant", "api:" + apiKey + "\r", "1", "--id", "a"}, "exit 0")
		d.want("call LIMIT api "+counter, "ok")
	}
}

func TestAKeyThatEndsWithASpace(t *testing.T) {
	d := newDesk(t, "POLICY SET api 9 1/h")
	d.wantArgs([]string{"call", "LIMIT", "api", "acme "}, "ok")
	d.wantArgs([]string{"block", "api:acme "}, `api:acme\x20 is denied`, "exit 0")
	d.want("call LIMIT api acme", "ok")
	d.wantArgs([]string{"unblock", "api:acme "}, `Give one of api:acme\x20, api:acme`, "exit 1")
	d.want(`unblock api:acme\x20`, "exit 0")

	d.wantArgs([]string{"call", "OVERRIDE", "SET", "api", "typo\r", "BLOCK"}, "exit 0")
	d.wantArgs([]string{"block", "api:typo\r"}, `Give one of api:typo\x0d, api:typo`, "exit 1")
}

func TestARuleNamesItsPolicy(t *testing.T) {
	d := newDeskWithRules(t, keyRule)
	hashed := hashedKey("X-Api-Key", apiKey)
	for _, name := range []string{"keys", "@keys"} {
		d.wantUnlogged("block "+name+":"+apiKey, "api:"+hashed+" is denied", "exit 0")
		d.want("call LIMIT api "+hashed, "blocked")
		d.wantUnlogged("override "+name+":"+apiKey, hashed)
		d.wantUnlogged("unblock "+name+":"+apiKey, "exit 0")
	}
	d.wantUnlogged("block kyes:"+apiKey, "is named kyes", "api:VALUE", "exit 1")
	d.want("override", "!api:")
}

func TestAnEnvoyDomainNamesItsPolicy(t *testing.T) {
	d := newDesk(t, "POLICY SET api calendar-window 1 month")
	path := filepath.Join(t.TempDir(), "shop.yaml")
	const rules = "{domain: shop, descriptors: [{key: api_key, policy: api}, {key: user, rate_limit: {unit: hour, requests_per_unit: 1}}]}"
	if err := os.WriteFile(path, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	d.want("apply --yes "+path, "exit 0")
	hashed := "shop,api_key" + strings.TrimPrefix(hashedKey("", apiKey), "header:")
	d.want("block shop:"+apiKey, "ambiguous", "api:"+hashed, "@shop:", "exit 1")
	d.wantUnlogged("block shop:shop,api_key="+apiKey, "api:"+hashed+" is denied", "exit 0")
	d.wantUnlogged("unblock shop:"+apiKey, "api:"+hashed+" passes", "exit 0")
	d.want("call LIMIT @shop shop,user=ann", "ok")
	d.want("block shop:ann", "@shop:ann is denied", "exit 0")
}

func TestAnApplicationsKeyBesideAHashedRule(t *testing.T) {
	d := newDeskWithRules(t, keyRule)
	d.want("call LIMIT api acme", "ok")
	d.want("why api:acme", "api:acme is denied", "exit 1")
	d.want("grant api:acme 1 --id a", "Granted 1 to api:acme ", "exit 0")
	d.want("block api:acme", "api:acme is denied", "exit 0")
	d.want("call LIMIT api acme", "blocked")
	d.want("unblock api:acme --reset", "api:acme passes", "exit 0")

	hashed := "api:" + hashedKey("X-Api-Key", "acme")
	d.want("call LIMIT api "+hashedKey("X-Api-Key", "acme"), "ok")
	for _, line := range []string{"block api:acme", "block acme", "grant api:acme 1 --id b", "override api:acme open", "unblock api:acme --reset"} {
		d.want(line, "ambiguous", "api:(plain)=acme", hashed, "exit 1")
	}
	d.want("why api:acme", "api:(plain)=acme", hashed, "exit 1")
	d.want("block api:(plain)=acme", "exit 0")
	d.want("call LIMIT api acme", "blocked")
	d.want("override", "!"+hashed)
}

func TestAnUnseenValueIsNeverStoredInPlain(t *testing.T) {
	for other, c := range map[string]struct{ rule, check string }{
		"api:(plain)=VALUE":       {"{policy: api, key: ip}", "acme"},
		"api:header:X-User=VALUE": {"{policy: api, key: header:X-User}", "header:X-User=acme"},
	} {
		d := newDeskWithRules(t, keyRule, c.rule)
		d.want("call LIMIT api "+c.check, "ok")
		hashed := "api:" + hashedKey("X-Api-Key", apiKey)
		for _, line := range []string{"block api:" + apiKey, "block " + apiKey, "grant api:" + apiKey + " 1 --id a"} {
			d.wantUnlogged(line, "ambiguous", hashed, other, "exit 1")
		}
		d.want("override", "!api:")
		d.wantUnlogged("why api:"+apiKey, hashed+" passes", "exit 0")
		d.want("block "+strings.Replace(other, "VALUE", "new", 1), "exit 0")
		d.want("call LIMIT api "+strings.Replace(c.check, "acme", "new", 1), "blocked")
	}
}

func TestACustomerIsKnownByTheLastPeriod(t *testing.T) {
	d := newDeskWithRules(t, keyRule)
	d.want("call POLICY SET api calendar-window 1 month HISTORY 2", "exit 0")
	d.want("call LIMIT api acme", "ok")
	d.setClock(40)
	d.want("grant api:acme 1 --id a", "Granted 1 to api:acme ", "exit 0")
}

// A query parameter is hashed in lower case, and a header as it is.
func TestAValueWithSeveralHashes(t *testing.T) {
	d := newDeskWithRules(t, keyRule, "{policy: api, key: query:api_key}")
	header := hashedKey("X-Api-Key", apiKey)
	query := "query:api_key" + strings.TrimPrefix(hashedKey("", strings.ToLower(apiKey)), "header:")
	output := d.want("block api:"+apiKey, "exit 0")
	d.want("call LIMIT api "+header, "blocked")
	d.want("call LIMIT api "+query, "blocked")
	d.want("unblock "+strings.Fields(output)[0], "exit 0")
	d.want("override", "!api:")

	d.wantUnlogged("grant api:"+apiKey+" 1 --id a", "ambiguous", header, query, "exit 1")
	d.wantUnlogged("grant api:query:api_key="+apiKey+" 1 --id a", "Granted 1 to api:"+query, "exit 0")
}

func TestAWholeCompositeKeyIsHashed(t *testing.T) {
	d := newDeskWithRules(t, "{policy: api, key: [cookie:sid, path], no-key: pass}")
	hashed := "cookie:sid" + strings.TrimPrefix(hashedKey("", apiKey), "header:") + " path=/a"
	d.wantUnlogged("block api:"+apiKey, "no request can match", "exit 1")
	d.wantArgs([]string{"block", "api:cookie:sid(10)=" + apiKey + " path=/a"}, "api:"+hashed+" is denied", "exit 0")
}

func TestASearchIsNotInTheACLLog(t *testing.T) {
	d := newDeskWithUsers(t)
	d.wantAs("admin", "call POLICY SET api 1 1/s", "exit 0")
	for _, line := range []string{"why " + apiKey, "why api:" + apiKey, "block " + apiKey} {
		d.wantAs("support", line, "!exit 0")
	}
	d.wantAs("support", "call INSPECT api:k", "NOPERM")
	d.wantAs("admin", "call ACL LOG", "stint-operator", "(redacted)", "api:k", "!"+apiKey)
}

func TestAMistypedName(t *testing.T) {
	d := newDeskWithRules(t, keyRule, "{policy: api, key: header:X-User}")
	d.want("block kye:"+apiKey, "no policy or rule is named kye", "!"+apiKey, "exit 1")
	d.want("call POLICY SET other 1 1/h", "exit 0")
	d.want("block kye:"+apiKey, "no policy or rule is named kye", "!"+apiKey, "exit 1")

	d.want("call LIMIT other user:7", "ok")
	d.want("block user:7", "other:user:7 is denied", "exit 0")
	d.want("call LIMIT api header:X-User=user:7", "ok")
	d.want("block user:7", "ambiguous", "other:user:7", "exit 1")
}
