package page

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/stint-dev/stint/server/internal/rulekey"
	"github.com/stint-dev/stint/server/operate"
)

// searchView is the response of /api/keys.
type searchView struct {
	*operate.Found
	Keys []foundKeyView `json:"keys"`

	// Meanings lists what the text can mean, if the CLI would reject it as ambiguous. Only the first page has it.
	Meanings []string `json:"meanings,omitempty"`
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
	var view *searchView
	if !p.work.runExclusive(r, func() { view, err = p.searchKeys(r.Context(), server, search.Part, search.From) }) {
		return nil, r.Context().Err()
	}
	return view, err
}

func (p *Page) searchKeys(ctx context.Context, server operate.Node, text, from string) (*searchView, error) {
	found, err := operate.Search(ctx, server, text, from)
	if err != nil {
		return nil, err
	}
	view := &searchView{Found: found, Keys: make([]foundKeyView, len(found.Keys))}
	if from == "" && strings.Contains(text, ":") && found.Missing == nil && found.MissingNodes == nil { // the lookup would wait for a missing node
		_, err := operate.LookForChange(ctx, server, text) // other errors do not matter, because the text may be a part of keys
		view.Meanings, _ = errors.AsType[operate.AmbiguousKeyError](err)
	}
	plain := p.findNamesWithPlainCredentials()
	for i, k := range found.Keys {
		name, _, _ := strings.Cut(operate.Unescape(k.Key), ":")
		repeatsText := k.Unused && !hasHash(k.Key)
		view.Keys[i] = foundKeyView{FoundKey: k, Private: repeatsText || plain[name]}
	}
	return view, nil
}

func hasHash(key string) bool { return strings.Contains(key, rulekey.SecretPart("")+"=") }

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
