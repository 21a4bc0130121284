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

// wantUnsent is want for a command that must not send the API key to the server.
func (d *desk) wantUnsent(line string, texts ...string) {
	d.t.Helper()
	d.want(line, append(texts, "!"+apiKey)...)
	if strings.Contains(d.sent.String(), apiKey) {
		d.t.Errorf("stint %s sends the API key:\n%s", line, &d.sent)
	}
}

func TestASecretIsHashedBeforeItIsSent(t *testing.T) {
	hashed := hashedKey("X-Api-Key", apiKey)
	for _, c := range []struct{ typed, name string }{{"api", "api"}, {"api@pro", "api"}, {"key", "@key"}, {"@key", "@key"}} {
		t.Run(c.typed, func(t *testing.T) {
			d := newDeskWithRules(t, "{policy: api, key: secret:X-Api-Key}", "{name: key, key: secret:X-Api-Key, limit: fixed-window 1 1h}")
			plain, whole, check := c.typed+":"+apiKey, c.name+":"+hashed, "call LIMIT "+c.name+" "+hashed
			d.wantUnsent("why "+plain, whole+" passes now", "exit 0")
			d.wantUnsent("block "+plain, whole+" is denied", "!An override", "exit 0")
			d.want(check, "blocked")
			d.want("override --json", `"key": "`+whole, "!"+apiKey)
			d.wantUnsent("override "+c.name+":"+apiKey, whole)
			d.wantUnsent("why "+plain, whole+" is denied", " '"+whole+"'\n", "exit 1")
			d.wantUnsent("unblock "+plain, whole+" passes now", "exit 0")
			d.want(check, "ok")
			d.want(check, "quota")
			d.wantUnsent("override "+plain+" x10", whole+" now has", "exit 0")
			d.want(check, "ok")
			d.wantUnsent("override "+plain+" --end", "exit 0")
			d.want("block "+whole, whole+" is denied", "exit 0")
			d.want(check, "blocked")
		})
	}
}

func TestASecretWithoutAName(t *testing.T) {
	d := newDeskWithRules(t, "{policy: api, key: secret:X-Api-Key}")
	whole := "api:" + hashedKey("X-Api-Key", apiKey)
	d.want("block "+apiKey, whole+" is denied", "!"+apiKey, "exit 0") // the server does not know the hash yet
	d.wantUnsent("why "+apiKey, whole+" is denied", "exit 1")
	d.wantUnsent("override "+apiKey, whole)
	d.wantUnsent("unblock "+apiKey, whole+" passes now", "exit 0")
	d.want("override", "!api:")
	d.want("block apii:"+apiKey, "no policy, inline limit or Envoy domain is named apii", "exit 1")

	d.want("call LIMIT api "+hashedKey("X-Api-Key", apiKey), "ok")
	d.want("why "+whole[len(whole)-20:], whole+" is denied")
	d.want("call POLICY SET other 1 1/h", "exit 0")
	d.wantUnsent("block "+apiKey, whole+" is denied", "exit 0")
	d.want("block unseen", "ambiguous", "api:"+hashedKey("X-Api-Key", "unseen"), "other:unseen", "exit 1")
}

func TestOnlyValuesAreHashed(t *testing.T) {
	d := newDeskWithRules(t, "{policy: api, key: secret:X-Api-Key}", "{policy: api, key: all}", "{policy: api, key: header:X-Customer}")
	digits := strings.Repeat("ab", 32)
	for typed, want := range map[string]string{
		"203.0.113.9":            "203.0.113.9",
		"ip=203.0.113.9":         "ip=203.0.113.9",
		"all":                    "all",
		"header:X-Customer=acme": "header:X-Customer=acme",
		digits:                   hashedKey("X-Api-Key", digits),
		"id:c2VjcmV0==":          hashedKey("X-Api-Key", "id:c2VjcmV0=="),
	} {
		d.want("block api:"+typed, "api:"+want+" is denied", "exit 0")
	}
	d.want("block api:198.51.100.*", "invalid address", "exit 1")
	d.want("block api:header:X-Api-Key="+apiKey, "no request can match", "header:X-Api-Key(sha256)=*", "exit 1")
	d.want("top", "!"+apiKey)
}

// The overrides of a rule that has changed from header: to secret: contain the API key, so an operator must be able
// to remove them.
func TestPlainKeysInUseStayReachable(t *testing.T) {
	d := newDeskWithRules(t, "{policy: api, key: secret:X-Api-Key}")
	d.want("call OVERRIDE SET api header:X-Api-Key="+apiKey+" BLOCK", "exit 0")
	d.want("call OVERRIDE SET api "+apiKey+" BLOCK", "exit 0")
	d.want("unblock api:header:X-Api-Key="+apiKey, "exit 0")
	d.want("unblock "+apiKey, "exit 0")
	d.want("override", "!"+apiKey)

	d.want("call LIMIT api acme", "ok")
	d.want("block acme", "api:acme is denied", "exit 0")
	d.want("call LIMIT api acme", "blocked")
	d.want("grant api:new 5 --id a", "Granted 5 to api:new", "exit 0")
}

func TestASecretInSeveralKeys(t *testing.T) {
	d := newDeskWithRules(t, "{policy: api, key: secret:X-Api-Key}", "{policy: api, key: secret:X-Token}")
	d.wantUnsent("block api:"+apiKey, "exit 0")
	for _, header := range []string{"X-Api-Key", "X-Token"} {
		d.want("call LIMIT api "+hashedKey(header, apiKey), "blocked")
		d.wantUnsent("override api:"+apiKey, hashedKey(header, apiKey))
	}
	d.want("override", "!api:(sha256)")
	d.wantUnsent("unblock api:"+apiKey, "exit 0")
	d.want("override", "!api:")
}
