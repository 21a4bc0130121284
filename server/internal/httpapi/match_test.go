package httpapi

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func TestRouterSpellingsMatch(t *testing.T) {
	h := newHandler(t)
	for _, c := range []struct{ field, text, yes, no string }{
		{"method", "*", "GET PURGE", ""},
		{"method", "any", "GET POST", ""},
		{"method", "post", "POST post", "GET"},
		{"method", "GET|POST", "GET POST", "PUT"},
		{"method", "GET, POST", "GET POST", "PUT"},
		{"method", "^(GET|POST)$", "GET POST", "PUT"},
		{"header", "host", "x", ""},
		{"host", ".example.com", "example.com a.b.example.com:80", "badexample.com"},
		{"host", "example.com.", "example.com EXAMPLE.com.", "a.example.com"},
		{"host", "{tenant}.example.com", "a.example.com", "example.com a.b.example.com"},
		{"host", "a.example, *.b.example", "a.example x.b.example", "b.example"},
		{"host", `~^api\d+\.example$`, "api7.example", "api.example"},
		{"path", "/users/{id}", "/users/7 /USERS/7/ //users/a%0Ab /users/%ff", "/users /users/7/posts"},
		{"path", "/Bücher/{id}/", "/b%C3%9Ccher/7", "/bucher/7"},
		{"path", "/users/:id/posts", "/users/7/posts", "/users/posts /users/7/8/posts"},
		{"path", "/users/:id/*", "/users/7 /users/7/a/b", "/users"},
		{"path", "/users/:id?", "/users /users/7", "/users/7/8 /usersx"},
		{"path", `/users/:id(\d+)`, "/users/7", "/users/me"},
		{"path", "/flights/:from-:to", "/flights/a-b", "/flights/a"},
		{"path", "/users/<int:id>", "/users/7 /users/+7", "/users/me"},
		{"path", "/users/<name>", "/users/me", "/users"},
		{"path", "/users/[id]", "/users/7", "/users"},
		{"path", "/users/{id:guid}", "/users/a-1", "/users"},
		{"path", `/users/{id:\D{2}}`, "/users/me", "/users/77 /users/you"},
		{"path", "/jobs/{id}:cancel", "/jobs/7:cancel", "/jobs/7:retry"},
		{"path", "/jobs:batch", "/jobs:batch", "/jobs7"},
		{"path", "/files/{rest...}", "/files /files/a/b", "/filesx"},
		{"path", "/files/{*rest}", "/files /files/a/b", "/filesx"},
		{"path", "/files/:rest*", "/files /files/a/b", "/filesx"},
		{"path", "/files/{proxy+}", "/files/a/b", "/files"},
		{"path", "/files/<path:p>", "/files/a/b", "/files"},
		{"path", "/files/**", "/files /files/a/b", "/filesx"},
		{"path", "/a/**/b", "/a/b /a/x/y/b", "/a/xb"},
		{"path", "**/b", "/b /a/b", "/ab"},
		{"path", "/v1/{name=shelves/*}", "/v1/shelves/7", "/v1/shelves/7/8 /v1/books/7"},
		{"path", "/{login,signup}", "/login /signup", "/logout"},
		{"path", "/{$}", "/", "/a"},
		{"path", `^/Users/\d+/$`, "/users/7 /users/7/", "/users/me"},
		{"path", `~* \.php$`, "/a/b.PHP", "/a.phps"},
		{"path", "^~ /img/", "/img/a", "/imgs"},
	} {
		all := withRules(t, h, "rules: [{policy: p, match: {"+c.field+": '"+c.text+"'}}]").Rules
		if w := all.Warnings(); len(w) > 0 {
			t.Errorf("%s: %v", c.text, w)
		}
		for want, values := range []string{c.no, c.yes} {
			for value := range strings.FieldsSeq(values) {
				r := httptest.NewRequest("GET", "/check", nil)
				r.Header.Set("X-Forwarded-"+strings.Replace(c.field, "path", "uri", 1), value)
				if got := len(h.Matches(r)); got != want {
					t.Errorf("%s %s with %s: %d matches, want %d", c.field, c.text, value, got, want)
				}
			}
		}
	}
}
