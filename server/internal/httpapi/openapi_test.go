package httpapi

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/envoy"
	"github.com/stint-dev/stint/server/rules"
)

type object = map[string]any

// spec is the document that the server sends.
type spec struct {
	root    object
	schemas map[string]*jsonschema.Schema // by their JSON
}

func readSpec(t *testing.T) *spec {
	root, err := jsonschema.UnmarshalJSON(newHandler(t).ask("GET /openapi.json").Body)
	if err != nil {
		t.Fatal(err)
	}
	s := &spec{root.(object), map[string]*jsonschema.Schema{}}
	// Clients must accept new members, but this release may send only those that it describes.
	for _, schema := range s.at(s.root, "components", "schemas") {
		if o := schema.(object); o["additionalProperties"] == nil {
			o["additionalProperties"] = false
		}
	}
	return s
}

// at follows names and references. It returns nil if one is missing.
func (s *spec) at(o object, names ...string) object {
	for _, name := range names {
		o, _ = o[name].(object)
		if ref, ok := o["$ref"].(string); ok {
			o = s.at(s.root, strings.Split(ref, "/")[1:]...)
		}
	}
	return o
}

// validate checks a value against the schema of a media type or a header.
func (s *spec) validate(t *testing.T, of object, value any) {
	t.Helper()
	key, _ := json.Marshal(of["schema"])
	if s.schemas[string(key)] == nil {
		c := jsonschema.NewCompiler()
		if err := c.AddResource("urn:schema", object{"allOf": []any{of["schema"]}, "components": s.root["components"]}); err != nil {
			t.Fatal(err)
		}
		s.schemas[string(key)] = c.MustCompile("urn:schema")
	}
	if err := s.schemas[string(key)].Validate(value); err != nil {
		t.Errorf("%v: %v", value, err)
	}
}

func (s *spec) checkResponse(t *testing.T, described object, w *httptest.ResponseRecorder) {
	sent := w.Result().Header
	for name := range s.at(described, "headers") {
		header := s.at(described, "headers", name)
		if n, err := strconv.Atoi(sent.Get(name)); err == nil {
			s.validate(t, header, n)
		} else if sent.Get(name) != "" {
			s.validate(t, header, sent.Get(name))
		} else if header["required"] == true {
			t.Errorf("%s is missing", name)
		}
		sent.Del(name)
	}
	for name := range sent {
		if !slices.Contains([]string{"Content-Type", "Cache-Control", "Connection", "Date", "Trailer", "X-Content-Type-Options"}, name) {
			t.Errorf("the header %s is not described", name)
		}
	}
	media, _, _ := strings.Cut(sent.Get("Content-Type"), ";")
	switch content := s.at(described, "content", media); {
	case content == nil && (described["content"] != nil || w.Body.Len() > 0):
		t.Errorf("a body of type %q is not described: %s", media, w.Body)
	case strings.HasSuffix(media, "json"):
		body, err := jsonschema.UnmarshalJSON(w.Body)
		if err != nil {
			t.Fatal(err)
		}
		s.validate(t, content, body)
	}
}

func TestOpenAPIHasEveryRoute(t *testing.T) {
	s := readSpec(t)
	paths := slices.Collect(maps.Keys(s.at(s.root, "paths")))
	file, err := parser.ParseFile(token.NewFileSet(), "handler.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	routes := map[string]bool{}
	for node := range ast.Preorder(file) {
		if literal, ok := node.(*ast.BasicLit); ok && strings.HasPrefix(literal.Value, `"/`) {
			routes[strings.Trim(literal.Value, `"`)] = true
		}
	}
	for route := range routes {
		if !slices.ContainsFunc(paths, func(p string) bool {
			return p == route || (strings.HasSuffix(route, "/") && strings.HasPrefix(p, route))
		}) {
			t.Errorf("openapi.yaml lacks %s", route)
		}
	}
	if len(routes) != len(paths) {
		t.Errorf("handler.go has the routes %v, and openapi.yaml %v", routes, paths)
	}
}

// withAllRoutes gives /check and Envoy's service the policy tokens.
func withAllRoutes(t *testing.T) *Handler {
	h := withRules(t, newHandler(t, billingPolicies...), `rules:
- {policy: tokens, cost: 50, key: 'header:X-Key', no-key: refuse}
- {limit: fixed-window 9 1h, cost: 'header:Content-Length', match: {header: X-Forwarded-Content-Length}}`)
	path := filepath.Join(t.TempDir(), "envoy.yaml")
	if err := os.WriteFile(path, []byte("{domain: shop, descriptors: [{key: user, rate_limit: {unit: day, requests_per_unit: 2}}]}"), 0o600); err != nil {
		t.Fatal(err)
	}
	live, err := rules.OpenEnvoy(path, h.Log)
	if err != nil {
		t.Fatal(err)
	}
	h.Fields |= answer.RateLimitDraft6 | answer.XRateLimit | answer.RetryAfterMs
	h.Envoy = &envoy.Handler{Asker: h.Asker, Rules: live, Log: h.Log}
	return h
}

// envoyCall is the gRPC frame of a request in the domain shop, with the descriptor user=a.
const envoyCall = "\x00\x00\x00\x00\x13\x0a\x04shop\x12\x0b\x0a\x09\x0a\x04user\x12\x01a"

// situations change a server, or a valid request to it.
var situations = map[string]func(*Handler, *http.Request){
	"usual":       func(*Handler, *http.Request) {},
	"no token":    func(h *Handler, _ *http.Request) { h.Token.Set([]byte("secret")) },
	"web page":    func(_ *Handler, r *http.Request) { r.Header.Set("Sec-Fetch-Site", "cross-site") },
	"method":      func(_ *Handler, r *http.Request) { r.Method = "DELETE" },
	"invalid":     func(_ *Handler, r *http.Request) { r.URL.RawQuery, r.Body, r.Header = "x", http.NoBody, nil },
	"unsized":     func(_ *Handler, r *http.Request) { r.Header.Set(forwardedLength, "chunked") },
	"no rules":    func(h *Handler, _ *http.Request) { h.Rules, h.Envoy = nil, nil },
	"not serving": func(h *Handler, _ *http.Request) { h.NotServing = func() string { return "a test" } },
	"spent":       func(h *Handler, _ *http.Request) { h.ask("GET /limit/tokens/acme?cost=100") },
	"old":         func(h *Handler, _ *http.Request) { h.Asker.Store = broken{reply: command.ErrEngine(engine.ErrLevel)} },
	"lost":        func(h *Handler, _ *http.Request) { h.cutOff(store.Unknown, policy.FailError) },
	"open":        func(h *Handler, _ *http.Request) { h.cutOff(store.NotApplied, policy.FailOpen) },
	"closed":      func(h *Handler, _ *http.Request) { h.cutOff(store.NotApplied, policy.FailClosed) },
	"reserved": func(h *Handler, _ *http.Request) {
		h.send("/v1/check", "{'id':'req-7','checks':[{'policy':'tokens','key':'acme','cost':1}]}")
	},
	"settled": func(h *Handler, _ *http.Request) {
		for _, path := range []string{"/v1/check", "/v1/settle"} {
			h.send(path, "{'id':'req-7','checks':[{'policy':'tokens','key':'acme','cost':1}]}")
		}
	},
}

// Every operation gets its example in every situation. Each response must be described, and each described one seen.
func TestResponsesAgreeWithOpenAPI(t *testing.T) {
	s := readSpec(t)
	targets := strings.NewReplacer("{policy}/{key}", "tokens/acme", "{path}", "a/b", "/v1/usage", "/v1/usage?policy=budget&key=acme")
	for path := range s.at(s.root, "paths") {
		for method := range s.at(s.root, "paths", path) {
			operation, body, media := s.at(s.root, "paths", path, method), envoyCall, "application/grpc"
			if operation == nil { // the parameters
				continue
			}
			if content := s.at(operation, "requestBody", "content", "application/json"); content != nil {
				s.validate(t, content, content["example"])
				text, _ := json.Marshal(content["example"])
				body, media = string(text), "application/json"
			}
			unseen := maps.Clone(s.at(operation, "responses"))
			for name, change := range situations {
				t.Run(operation["operationId"].(string)+"/"+name, func(t *testing.T) {
					h := withAllRoutes(t)
					for range 3 { // the rules deny the third
						w, r := httptest.NewRecorder(), httptest.NewRequest(strings.ToUpper(method), "http://localhost"+targets.Replace(path), strings.NewReader(body))
						r.Header = http.Header{"Content-Type": {media}, "X-Key": {"a"}}
						change(h, r)
						h.ServeHTTP(w, r)
						described := s.at(operation, "responses", strconv.Itoa(w.Code))
						delete(unseen, strconv.Itoa(w.Code))
						if described == nil {
							t.Fatalf("status %d is not described: %s", w.Code, w.Body)
						}
						s.checkResponse(t, described, w)
					}
				})
			}
			for status := range unseen {
				t.Errorf("%s %s has never responded with %s", method, path, status)
			}
		}
	}
	delayed := withAllRoutes(t).send("/v1/check", bodyOf("", "queue"))
	s.checkResponse(t, s.at(s.root, "paths", "/v1/check", "post", "responses", "200"), delayed)
}
