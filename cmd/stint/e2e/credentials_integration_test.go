//go:build integration && unix

package e2e

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// credentialInput is one way in which a request brings a credential.
type credentialInput struct {
	rules   string
	name    string // what an operator writes before the value
	value   string
	hashed  string // the canonical value
	noGrant bool   // the rule has an inline limit, which takes no grants
	passes  func(t *testing.T, address string) bool
}

func passesOverHTTP(query string, fields ...string) func(*testing.T, string) bool {
	return func(t *testing.T, address string) bool {
		status, _, _ := askHTTP(t, address+"/check/orders"+query, append([]string{"X-Forwarded-For", "203.0.113.9"}, fields...)...)
		if status != http.StatusOK && status != http.StatusTooManyRequests {
			t.Fatalf("status %d", status)
		}
		return status == http.StatusOK
	}
}

func passesOverEnvoy(t *testing.T, address string) bool {
	conn, err := grpc.NewClient(strings.TrimPrefix(address, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	reply, err := rls.NewRateLimitServiceClient(conn).ShouldRateLimit(t.Context(), &rls.RateLimitRequest{
		Domain: "api", Descriptors: []*common.RateLimitDescriptor{{Entries: []*common.RateLimitDescriptor_Entry{{Key: "api_key", Value: secretAPIKey}}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return reply.OverallCode == rls.RateLimitResponse_OK
}

// TestANewRuleStoresNoCredential looks for a credential in all that a server keeps and shows. Most of these places
// have its hash, which shows that the search can read them.
func TestANewRuleStoresNoCredential(t *testing.T) {
	t.Parallel()
	shipped, err := os.ReadFile("../../../docs/gateways/envoy-limits.yaml")
	if err != nil {
		t.Fatal(err)
	}
	const key, token = secretAPIKey, "Bearer " + secretAPIKey
	rule := func(part string) string { return "rules: [{name: orders, key: '" + part + "', policy: quota}]" }
	for name, in := range map[string]credentialInput{
		"header":        {rules: rule("header:X-Api-Key"), name: "quota", value: key, hashed: key, passes: passesOverHTTP("", "X-Api-Key", key)},
		"authorization": {rules: rule("header:Authorization"), name: "orders", value: token, hashed: token, passes: passesOverHTTP("", "Authorization", token)},
		"cookie":        {rules: rule("cookie:session"), name: "quota", value: key, hashed: key, passes: passesOverHTTP("", "Cookie", "session="+key)},
		"query":         {rules: rule("query:api_key"), name: "quota", value: key, hashed: strings.ToLower(key), passes: passesOverHTTP("?api_key=" + key)},
		"shipped Envoy": {rules: string(shipped), name: "api", value: key, hashed: key, noGrant: true, passes: passesOverEnvoy},
		"Envoy policy":  {rules: "{domain: api, descriptors: [{key: api_key, policy: quota, force: false}]}", name: "api", value: key, hashed: key, passes: passesOverEnvoy},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hash := fmt.Sprintf("%x", sha256.Sum256([]byte(in.hashed)))
			withHash, others := operateOnCredential(t, in)
			for place, text := range withHash {
				if !strings.Contains(text, hash) {
					t.Errorf("the hash is not in %s", place)
				}
				others[place] = text
			}
			unbracket := strings.NewReplacer("[", "", "]", "") // a search's pattern has [kK] for each letter
			for place, text := range others {
				text = strings.ToLower(unbracket.Replace(text))
				if strings.Contains(text, strings.ToLower(key)) || strings.Contains(text, "sskk_") {
					t.Errorf("the credential is in %s", place)
				}
			}
		})
	}
}

// operateOnCredential runs the operator's commands on a credential, and checks that each takes effect. It returns all
// that the server has written or shown, by place: first the places that must have the hash.
func operateOnCredential(t *testing.T, in credentialInput) (withHash, others map[string]string) {
	dir, files := t.TempDir(), t.TempDir()
	rulesFile, usersFile, backup := filepath.Join(files, "limits.yaml"), filepath.Join(files, "users.acl"), filepath.Join(files, "backup")
	const users = "user default on nopass ~* &* +@all\nuser support on >pw ~other:* +@read +@connection +info +time\n"
	for path, text := range map[string]string{rulesFile: in.rules, usersFile: users} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := start(t, "--dir", dir, "--http-addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--aclfile", usersFile,
		"--slowlog-slower-than", "0", "--slowlog-max-len", "10000", "--log-level", "debug", stoppedClock)
	n := &night{t: t, Server: s, Conn: s.Dial()}
	expect(t, n.Do("POLICY", "SET", "quota", "calendar-window", "3", "month", "HISTORY", "3"), "OK")
	n.says(0, "", "apply", rulesFile, "--yes")
	typed := in.name + ":" + in.value
	passes := func() bool { return in.passes(t, s.HTTP()) }

	output := n.says(0, "", "block", typed+"\r") // before the first request
	expect(t, passes(), false)
	output += n.says(0, "", "unblock", typed)
	for i := 0; passes(); i++ {
		if i > 100 {
			t.Fatal("the rule does not limit")
		}
	}
	output += n.says(1, "", "why", typed) + n.says(1, "", "why", in.value, "--json")
	if in.noGrant {
		output += n.says(1, "", "grant", typed, "1", "--id", "order-1")
	} else {
		output += n.says(0, "", "grant", typed, "1", "--id", "order-1")
		expect(t, passes(), true)
	}
	expect(t, passes(), false)
	output += n.says(0, "", "override", typed, "x10", "--for", "1h")
	expect(t, passes(), true)
	output += n.says(0, "", "block", in.value) + n.says(0, "", "override", in.value) + n.says(0, "", "top")
	expect(t, passes(), false)
	n.says(2, "", "why", typed, "--user", "support", "--requirepass", "pw")
	n.says(2, "", "why", in.value, "--user", "support", "--requirepass", "pw")

	admin := servingAdmin.FindStringSubmatch(s.AwaitLog("metrics and health"))[1]
	post := func(path, body string) string {
		response, err := http.Post(admin+path, "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		if response.StatusCode != http.StatusOK {
			t.Errorf("%s: status %d: %s", path, response.StatusCode, text)
		}
		return string(text)
	}
	withHash = map[string]string{
		"the CLI's output":             output,
		"the UI's search for a value":  post("/api/keys", fmt.Sprintf(`{"part": %q}`, in.value)),
		"the UI's search with a name":  post("/api/keys", fmt.Sprintf(`{"part": %q}`, typed)),
		"the UI's key":                 post("/api/inspect", fmt.Sprintf(`{"key": %q}`, typed)),
		"the UI's reply to an unblock": post("/api/key", fmt.Sprintf(`{"key": %q, "action": "unblock"}`, typed)),
	}
	expect(t, passes(), true)
	others = map[string]string{
		"the export":  n.says(0, "", "usage", "quota", "--csv"),
		"SLOWLOG":     fmt.Sprintf("%s", n.Do("SLOWLOG", "GET", "-1")),
		"ACL LOG":     fmt.Sprintf("%s", n.Do("ACL", "LOG")),
		"INFO":        fmt.Sprintf("%s", n.Do("INFO", "all")),
		"the denials": fmt.Sprintf("%s", n.Do("REFUSALS", "FIND", ":")),
	}
	for _, place := range []string{"SLOWLOG", "ACL LOG"} {
		if !strings.Contains(others[place], "stint-operator") {
			t.Errorf("%s has no entry of the operator's commands", place)
		}
	}
	if !in.noGrant {
		withHash["the export"] = others["the export"]
	}
	for _, path := range []string{"/metrics", "/api/top", "/api/status", "/api/rules", "/api/policies", "/api/revision"} {
		status, _, body := askHTTP(t, admin+path)
		expect(t, status, http.StatusOK)
		others[path] = body
	}
	if code, _, stderr := tool(t, "backup", backup, "--from", s.Addr); code != 0 {
		t.Fatal(stderr)
	}
	withHash["the backup"], others["the running server's data"] = readFiles(t, backup), readFiles(t, dir)
	s.Stop()
	withHash["the stopped server's data"], withHash["the log and its audit lines"] = readFiles(t, dir), s.Log()
	return withHash, others
}
