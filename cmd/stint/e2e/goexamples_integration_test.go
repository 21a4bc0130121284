//go:build integration && unix

package e2e

import (
	"go/ast"
	"go/parser"
	"go/types"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// printedOptions is a literal of client.Options in a page, a package comment or an example.
type printedOptions struct {
	source string
	fields map[string]string // the source of each value
}

var packageCommentMark = regexp.MustCompile(`(?m)^//`)

func readPrintedOptions(t *testing.T, path string) (all []printedOptions) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	const opening = "client.Options{"
	for _, rest := range strings.Split(packageCommentMark.ReplaceAllString(string(data), ""), opening)[1:] {
		options, ok := parseLeadingOptions(opening + rest)
		if !ok {
			t.Fatalf("%s: cannot parse %.200s", path, opening+rest)
		}
		all = append(all, options)
	}
	return all
}

// parseLeadingOptions parses the literal with which text begins.
func parseLeadingOptions(text string) (options printedOptions, ok bool) {
	for part := range strings.SplitAfterSeq(text, "}") {
		options.source += part
		literal, err := parser.ParseExpr(options.source)
		if err != nil {
			continue
		}
		options.fields = make(map[string]string)
		for _, element := range literal.(*ast.CompositeLit).Elts {
			field := element.(*ast.KeyValueExpr)
			options.fields[types.ExprString(field.Key)] = types.ExprString(field.Value)
		}
		return options, true
	}
	return options, false
}

func TestGoExamplesThatDialSetRetry(t *testing.T) {
	dialing := 0
	for _, pattern := range []string{
		"README.md", "docs/*.md", "docs/*/*.md", "bench/apps/*/*.go",
		"client/doc.go", "client/example_test.go", "*/*/doc.go", "*/*/example_test.go",
	} {
		paths, err := filepath.Glob("../../../" + pattern)
		if err != nil || len(paths) == 0 {
			t.Fatalf("%s matches no file: %v", pattern, err)
		}
		for _, path := range paths {
			for _, o := range readPrintedOptions(t, path) {
				if o.fields["Addrs"] == "" && o.fields["Dial"] == "" && o.fields["Redis"] == "" {
					continue
				}
				dialing++
				if o.fields["Retry"] == "" && !strings.Contains(o.source, "// No Retry, because") {
					t.Errorf(`%s: want Retry, or a comment "No Retry, because", in %s`, path, o.source)
				}
			}
		}
	}
	if dialing < 5 {
		t.Errorf("found %d examples that dial a server, want at least 5", dialing)
	}
}

// readMiddlewareOptions returns the options of the manual's Go middleware, without its address and its logging.
func readMiddlewareOptions(t *testing.T) (options client.Options) {
	t.Helper()
	for name, value := range readPrintedOptions(t, "../../../docs/reference/frameworks.md")[0].fields {
		switch {
		case name == "Addrs" || name == "OnChange":
		case name == "Mode" && value == "client.Policy":
			options.Mode = client.Policy
		case name == "Retry":
			var err error
			options.Retry, err = time.ParseDuration(strings.Replace(value, " * time.Second", "s", 1))
			if err != nil {
				t.Fatal(err)
			}
		default:
			t.Fatalf("the manual sets %s to %s, which this test does not apply yet", name, value)
		}
	}
	return options
}

func TestDocumentedGoMiddlewareHoldsInAFailover(t *testing.T) {
	// To the other machines, a frozen process is a peer that receives and sends nothing.
	freeze := func(c *harness.Cluster, leader *harness.Node) {
		for _, other := range append(harness.Group(c.Nodes).Without(leader).Names(), "app") {
			c.SetFault(leader.Name, other, testnet.Fault{Hold: true})
			c.SetFault(other, leader.Name, testnet.Fault{Hold: true})
		}
	}
	kill := func(_ *harness.Cluster, leader *harness.Node) { leader.Kill() }
	for name, test := range map[string]struct {
		fail      func(*harness.Cluster, *harness.Node)
		viaLeader bool
	}{
		"frozen leader":                   {freeze, true},
		"frozen leader behind a follower": {freeze, false},
		"killed leader":                   {kill, true},
	} {
		t.Run(name, func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				nodes := c.AddGroup("n", 3)
				nodes.Start()
				nodes.AwaitServing()
				leader := nodes.AwaitLeader()
				followers := nodes.Without(leader)
				leader.Must("POLICY", "SET", "spent", "1", "1/d")
				leader.Must("POLICY", "SET", "healthy", "1000", "1/d", "FAIL", "closed")
				c.Eventually("the format level allows IDs", func() bool {
					_, err := leader.Do("LIMIT", "spent", "alice", "1", "ID", "first")
					return err == nil
				})

				options := readMiddlewareOptions(t)
				options.Dial = c.Dialer("app")
				options.Addrs = append(followers.Addrs(), leader.Addr())
				if test.viaLeader {
					options.Addrs = append([]string{leader.Addr()}, followers.Addrs()...)
				}
				limits, err := client.New(options)
				if err != nil {
					t.Fatal(err)
				}
				defer limits.Close()
				if err := limits.Require(t.Context(), "spent", "healthy"); err != nil {
					t.Fatal(err)
				}

				const requests = 140 // 7 s
				var callers sync.WaitGroup
				for policy, want := range map[string]int{"spent": http.StatusTooManyRequests, "healthy": http.StatusOK} {
					callers.Go(func() {
						if got := countStatuses(limits, policy, requests); got[want] != requests {
							t.Errorf("the %s key got the statuses %v, want only %d", policy, got, want)
						}
					})
				}
				time.Sleep(time.Second)
				test.fail(c, leader)
				callers.Wait()

				remaining := nodes.AwaitLeader(leader).Must("LIMIT", "healthy", "alice", "0").([]any)[2].(int64)
				if charged := 1000 - remaining; charged != requests {
					t.Errorf("%d requests were charged %d times", requests, charged)
				}
			})
		})
	}
}

// countStatuses sends 20 requests a second through the middleware, however long their responses take.
func countStatuses(limits *client.Client, policy string, requests int) map[int]int {
	limited := httplimit.New(limits, policy, func(*http.Request) string { return "alice" })
	handler := limited(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	statuses := make(chan int)
	for range requests {
		go func() {
			response := httptest.NewRecorder()
			handler.ServeHTTP(response, httptest.NewRequest("GET", "/", nil))
			statuses <- response.Code
		}()
		time.Sleep(50 * time.Millisecond)
	}
	counts := make(map[int]int)
	for range requests {
		counts[<-statuses]++
	}
	return counts
}
