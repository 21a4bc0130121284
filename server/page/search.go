package page

import (
	"net/http"
	"strings"

	"github.com/stint-dev/stint/server/internal/rulekey"
	"github.com/stint-dev/stint/server/operate"
)

// searchView is the response of /api/keys.
type searchView struct {
	*operate.Found
	Keys []foundKeyView `json:"keys"`
}

// foundKeyView is a search result. Private means that the UI must keep the key out of URLs, because it only repeats
// the search text, or may contain a credential.
type foundKeyView struct {
	operate.FoundKey
	Private bool `json:"private,omitempty"`
}

// handleSearch returns one page of the search in the request body.
func (p *Page) handleSearch(w http.ResponseWriter, r *http.Request, server operate.Node) (*searchView, error) {
	var search struct{ Part, From string }
	err := readJSON(w, r, &search)
	if err != nil {
		return nil, err
	}
	var found *operate.Found
	if !p.work.runExclusive(r, func() { found, err = operate.Search(r.Context(), server, search.Part, search.From) }) {
		return nil, r.Context().Err()
	}
	if err != nil {
		return nil, err
	}
	view := &searchView{Found: found, Keys: make([]foundKeyView, len(found.Keys))}
	plain := p.findNamesWithPlainCredentials()
	for i, k := range found.Keys {
		name, _, _ := strings.Cut(operate.Unescape(k.Key), ":")
		repeatsText := k.Unused && !strings.Contains(k.Key, rulekey.SecretPart("")+"=")
		view.Keys[i] = foundKeyView{FoundKey: k, Private: repeatsText || plain[name]}
	}
	return view, nil
}

// findNamesWithPlainCredentials returns the policies and counter names under which a rule stores a credential
// without hashing it.
func (p *Page) findNamesWithPlainCredentials() map[string]bool {
	if p.node.DescribeRules == nil {
		return nil
	}
	names := map[string]bool{}
	for _, rule := range p.node.DescribeRules() {
		for _, limit := range rule.Limits {
			name, _, _ := strings.Cut(limit.KeyPrefix, ":")
			names[name] = names[name] || len(rule.Plain) > 0
		}
	}
	return names
}
