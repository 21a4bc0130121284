package tools

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const apiKey = "sk_live_X1"

// hashedKey returns the part of a key that a secret header with that value yields.
func hashedKey(header, value string) string {
	return fmt.Sprintf("header:%s(sha256)=%x", header, sha256.Sum256([]byte(value)))
}

// newDeskWithRules returns a desk with the policy api and the rules, each in YAML's flow style.
func newDeskWithRules(t *testing.T, rules ...string) *desk {
	d := newDesk(t, "POLICY SET api calendar-window 1 month TIER pro 5")
	path := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(path, []byte("rules: ["+strings.Join(rules, ", ")+"]"), 0o600); err != nil {
		t.Fatal(err)
	}
	d.want("apply --yes "+path, "exit 0")
	return d
}

// wantUnlogged is want for a command that must leave the API key neither in its output nor in the slow log.
func (d *desk) wantUnlogged(line string, texts ...string) {
	d.t.Helper()
	d.want("call CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 1000", "exit 0")
	d.want("call SLOWLOG RESET", "exit 0")
	d.want(line, append(texts, "!"+apiKey)...)
	d.want("call SLOWLOG GET -1", "stint-operator", "!"+apiKey)
}

func TestASecretIsHashedAndNotLogged(t *testing.T) {
	hashed := hashedKey("X-Api-Key", apiKey)
	for _, c := range []struct{ typed, name string }{{"api", "api"}, {"api@pro", "api"}, {"key", "@key"}, {"@key", "@key"}} {
		t.Run(c.typed, func(t *testing.T) {
			d := newDeskWithRules(t, "{policy: api, key: secret:X-Api-Key}", "{name: key, key: secret:X-Api-Key, limit: fixed-window 1 1h}")
			plain, whole, check := c.typed+":"+apiKey, c.name+":"+hashed, "call LIMIT "+c.name+" "+hashed
			d.wantUnlogged("why "+plain, whole+" passes now", "exit 0")
			d.wantUnlogged("block "+plain, whole+" is denied", "!An override", "exit 0")
			d.want(check, "blocked")
			d.want("override --json", `"key": "`+whole, "!"+apiKey)
			d.wantUnlogged("override "+c.name+":"+apiKey, whole)
			d.wantUnlogged("why "+plain, whole+" is denied", " '"+whole+"'\n", "exit 1")
			d.wantUnlogged("unblock "+plain, whole+" passes now", "exit 0")
			d.want(check, "ok")
			d.want(check, "quota")
			d.wantUnlogged("override "+plain+" x10", whole+" now has", "exit 0")
			d.want(check, "ok")
			d.wantUnlogged("override "+plain+" --end", "exit 0")
			d.want("block "+whole, whole+" is denied", "exit 0")
			d.want(check, "blocked")
		})
	}
}

func TestASecretWithoutAName(t *testing.T) {
	d := newDeskWithRules(t, "{policy: api, key: secret:X-Api-Key}")
	whole := "api:" + hashedKey("X-Api-Key", apiKey)
	d.want("block "+apiKey, whole+" is denied", "No recent request has this hash", "!"+apiKey, "exit 0")
	d.want("why "+apiKey, whole+" is denied", "exit 1")
	d.want("override "+apiKey, whole)
	d.want("unblock "+apiKey, whole+" passes now", "exit 0")
	d.want("override", "!api:")

	d.want("call LIMIT api "+hashedKey("X-Api-Key", apiKey), "ok")
	d.want("why "+whole[len(whole)-20:], whole+" is denied")
	d.want("call POLICY SET other 1 1/h", "exit 0")
	d.want("block "+apiKey, whole+" is denied", "!No recent request", "exit 0")
	d.want("block unseen", "ambiguous", "api:unseen, other:unseen", "exit 1")
	d.want("top", "!"+apiKey)
}

// A gateway checks any API key that a caller invents, so a caller chooses which hashes exist.
func TestAHashDoesNotHideAnotherKey(t *testing.T) {
	d := newDeskWithRules(t, "{policy: api, key: secret:X-Api-Key}", "{policy: api, key: header:X-User}")
	d.want("call POLICY SET other 1 1/h", "exit 0")
	d.want("call LIMIT other acme", "ok")
	d.want("call LIMIT api "+hashedKey("X-Api-Key", "acme")+" 0", "ok")
	d.want("call OVERRIDE SET api "+hashedKey("X-Api-Key", "acme")+" OPEN", "exit 0")
	d.want("why acme", "other:acme", hashedKey("X-Api-Key", "acme"), "exit 1")
	d.want("block acme", "ambiguous", "other:acme", hashedKey("X-Api-Key", "acme"), "exit 1")

	d.want("call LIMIT api header:X-User=bob", "ok")
	d.want("block api:bob --for 1h", "api:header:X-User=bob  denied", "exit 0")
	d.want("unblock api:bob", "exit 0")
	d.want("block bob", "api:header:X-User=bob  denied", "exit 0")
}

func TestOnlyValuesAreHashed(t *testing.T) {
	d := newDeskWithRules(t, "{policy: api, key: secret:X-Api-Key}", "{policy: api, key: all}")
	digits := strings.Repeat("ab", 32)
	for typed, want := range map[string]string{
		"203.0.113.9":         "203.0.113.9",
		"ip=203.0.113.9":      "ip=203.0.113.9",
		"all":                 "all",
		"header:X-Api-Key=k2": hashedKey("X-Api-Key", "k2"),
		digits:                hashedKey("X-Api-Key", digits),
		"id:c2VjcmV0==":       hashedKey("X-Api-Key", "id:c2VjcmV0=="),
		"a,b=c":               hashedKey("X-Api-Key", "a,b=c"),
	} {
		d.want("block api:"+typed, "api:"+want+" is denied", "exit 0")
	}
	d.want("block api:198.51.100.*", "invalid address", "exit 1")
	d.want("block api:header:X-Other="+apiKey, "no request can match", "header:X-Api-Key(sha256)=*", "!"+apiKey, "exit 1")
	d.want("block api:header:X-Api-Key(sha256)="+strings.ToUpper(digits), "no request can match", "exit 1")
	d.want("top", "!"+apiKey)
}

// A rule that has changed from header: to secret: leaves counters and overrides that contain the API key.
func TestOldKeysGetNoNewOverridesOrGrants(t *testing.T) {
	d := newDeskWithRules(t, "{policy: api, key: secret:X-Api-Key}")
	old := "header:X-Api-Key=" + apiKey
	d.want("call LIMIT api "+old, "ok")
	for _, line := range []string{"block api:" + old, "grant api:" + old + " 5 --id a"} {
		d.want(line, "no request can match", "stint why api:VALUE", "exit 1")
	}
	d.want("block api:"+apiKey, "api:"+hashedKey("X-Api-Key", apiKey)+" is denied", "exit 0")
	d.want("unblock api:"+old+" --reset", "ambiguous", "api:(plain)="+old, "exit 1")
	d.want("unblock api:(plain)="+old+" --reset", "forgotten", "exit 0")
}

func TestASecretInSeveralKeys(t *testing.T) {
	d := newDeskWithRules(t, "{policy: api, key: secret:X-Api-Key}", "{policy: api, key: secret:X-Token}")
	d.wantUnlogged("block api:"+apiKey, "exit 0")
	for _, header := range []string{"X-Api-Key", "X-Token"} {
		d.want("call LIMIT api "+hashedKey(header, apiKey), "blocked")
		d.wantUnlogged("override api:"+apiKey, hashedKey(header, apiKey))
	}
	d.want("override", "!api:(sha256)")
	d.wantUnlogged("unblock api:"+apiKey, "exit 0")
	d.want("override", "!api:")
}
