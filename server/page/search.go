package page

import (
	"net/http"
	"strings"

	"github.com/stint-dev/stint/server/operate"
)

// searchView is the response of /api/keys.
type searchView struct {
	*operate.Found
	Keys []foundKeyView `json:"keys"`
}

// foundKeyView is a search result. Private means that the UI must keep the key out of URLs.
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
	for i, k := range found.Keys {
		view.Keys[i] = foundKeyView{FoundKey: k, Private: k.Unused && !hasHash(k.Key)}
	}
	return view, nil
}

func hasHash(key string) bool { return strings.Contains(key, "(sha256)=") }
