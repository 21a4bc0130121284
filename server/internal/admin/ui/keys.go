package ui

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/operate"
)

// serveKeys serves /api/top, /api/overrides, /api/keys, /api/inspect and /api/key to an authenticated visitor.
func (p *Page) serveKeys(w http.ResponseWriter, r *http.Request, who visitor) {
	if !p.mayViewKeys(who) {
		writeFailure(w, http.StatusForbidden, failure{Error: mayNotViewKeys, Denied: true})
		return
	}
	server := operate.Node{Server: p.node, Addr: r.RemoteAddr, Password: who.password}
	if who.Name != acl.Default {
		server.User = who.Name
	}
	var v any
	var err error
	server.DB, err = strconv.Atoi(cmp.Or(r.URL.Query().Get("db"), "0"))
	if err != nil {
		writeError(w, http.StatusBadRequest, "The database must be a number.")
		return
	}
	switch {
	case r.URL.Path == "/api/top" && (who.Rights() != nil || server.DB != 0): // bypass the cache, which holds the unfiltered keys of database 0
		if !p.work.runExclusive(r, func() { v, err = readTop(r.Context(), server, who) }) {
			return
		}
	case r.URL.Path == "/api/top":
		if n := p.node.Erasures.Load(); p.erasures.Swap(n) != n {
			p.top.invalidate()
		}
		p.top.serve(w, func() (any, error) { return readTop(r.Context(), server, who) })
		return
	case r.URL.Path == "/api/overrides":
		if !p.work.runExclusive(r, func() { v, err = operate.ListOverrides(r.Context(), server, parseCount(r.URL.Query())) }) {
			return
		}
	case r.URL.Path == "/api/keys":
		v, err = p.handleSearch(w, r, server, who)
	case r.URL.Path == "/api/inspect":
		v, err = p.handleInspect(w, r, server, who)
	default:
		v, err = p.handleKeyAction(w, r, server, who)
	}
	if err != nil {
		status, body := describeFailure(err)
		writeFailure(w, status, body)
		return
	}
	writeJSON(w, v)
}

const mayNotViewKeys = "This user may not view keys. Sign in as one with the permissions +@read +time."

// mayViewKeys reports whether the visitor may run the commands that every view of keys begins with. Trying them
// instead would fill the ACL log, because the UI polls.
func (p *Page) mayViewKeys(who visitor) bool {
	return who.Runs(p.node.Commands.Named([]byte("time"))) && who.Runs(p.node.Commands.Named([]byte("inspect")))
}

// topView is the response of /api/top.
type topView struct {
	*operate.TopKeys
	BusyOmitted bool `json:"busy_omitted,omitempty"` // Busy lacks rows whose rate is mostly error
	SomeKeys    bool `json:"some_keys,omitempty"`    // the visitor's ACL hides other keys
}

func readTop(ctx context.Context, server operate.Node, who visitor) (*topView, error) {
	top, err := operate.Top(ctx, server, operate.TopOptions{Counts: true})
	if err != nil {
		return nil, err
	}
	sampled := len(top.Busy)
	top.Busy = slices.DeleteFunc(top.Busy, operate.Rate.IsMostlyError)
	return &topView{TopKeys: top, BusyOmitted: len(top.Busy) < sampled, SomeKeys: !who.ReadsAll()}, nil
}

// keyView is the JSON response for a key. ReadOnly means that the visitor may not change the key.
type keyView struct {
	*operate.Key
	RememberedMs int64  `json:"remembered_ms,omitempty"` // Events has every denial after this time
	ReadOnly     bool   `json:"read_only,omitempty"`
	Said         string `json:"said,omitempty"` // the result message of a change

	Shown map[string]*shownState `json:"shown,omitempty"` // what the dialog of each action shows, by Action.ID

	Choices []foundKeyView `json:"choices,omitempty"` // the keys that the requested text can mean, if there are several
}

// handleInspect returns the key that the request body names.
func (p *Page) handleInspect(w http.ResponseWriter, r *http.Request, server operate.Node, who visitor) (*keyView, error) {
	var request struct{ Key string }
	if err := readJSON(w, r, &request); err != nil {
		return nil, err
	}
	k, err := operate.Look(r.Context(), server, request.Key)
	if err != nil {
		return nil, err
	}
	p.setKeyShard(k)
	addDBFlagToActions(k, server.DB)
	p.addKeyDiagnostics(r.Context(), k, server, who)
	view := p.newKeyView(k, who)
	view.Shown, err = p.readShownStates(r.Context(), server, k)
	if err != nil {
		return nil, err
	}
	for _, key := range k.Candidates() {
		view.Choices = append(view.Choices, foundKeyView{Key: key, Private: !hasHash(key)})
	}
	return view, nil
}

// addKeyDiagnostics adds hints about unknown tiers, recent revisions and usage in other databases. It skips any
// command that the visitor may not run, because the UI polls every second and would flood the ACL log.
func (p *Page) addKeyDiagnostics(ctx context.Context, k *operate.Key, server operate.Node, who visitor) {
	if !who.Runs(p.node.Commands.Named([]byte("info"))) {
		return
	}
	k.LookForUnknownTiers(ctx, server)
	if p.mayReadRevisions(who) {
		k.LookForRevision(ctx, diffCachingServer{Server: server, cache: &p.diffs, now: p.now()})
	}
	if who.Runs(p.node.Commands.Named([]byte("select"))) {
		k.LookInOtherDatabases(ctx, server, server.DB)
	}
}

// mayReadRevisions reports whether the visitor may run REVISION LIST and REVISION DIFF. It returns false if the
// server lacks these commands.
func (p *Page) mayReadRevisions(who visitor) bool {
	list := p.node.Commands.Named([]byte("revision|list"))
	return list != nil && who.Runs(list) && who.Runs(p.node.Commands.Named([]byte("revision|diff")))
}

// newKeyView returns the response for k, with its actions filtered by the visitor's permissions.
func (p *Page) newKeyView(k *operate.Key, who visitor) *keyView {
	mayRun := func(command string) bool { return p.mayChange(who, k.Key, command) }
	k.Actions = slices.DeleteFunc(k.Actions, func(a operate.Action) bool { return !slices.ContainsFunc(commandsOfAction(k, a), mayRun) })
	isReadOnly := len(k.Actions) == 0 && !mayRun("del") && !mayRun("override|set")
	return &keyView{Key: k, RememberedMs: k.RememberedMs(), ReadOnly: isReadOnly}
}

// mayChange reports whether the visitor may run a command, such as "override|set", that writes an escaped key.
func (p *Page) mayChange(who visitor, key, command string) bool {
	c := p.node.Commands.Named([]byte(command))
	return c != nil && who.MayWrite([]byte(key)) && who.Runs(c)
}

// commandsOfAction returns the names of the commands of which an action needs at least one.
func commandsOfAction(k *operate.Key, a operate.Action) []string {
	switch id, _, _ := strings.Cut(a.ID, ":"); {
	case id == "grant":
		return []string{"grant"}
	case id == "rollback":
		return []string{"revision|rollback"}
	case id == "reset", id == "unblock-reset":
		return []string{"del"}
	case id == "unblock" && k.Reason == "banned":
		return []string{"unban", "del"}
	case id == "unblock", id == "end":
		return []string{"override|del"}
	}
	return []string{"override|set"}
}

// addDBFlagToActions appends --db to the shell commands of k's actions, unless db is 0.
func addDBFlagToActions(k *operate.Key, db int) {
	for i := 0; db != 0 && i < len(k.Actions); i++ {
		k.Actions[i].Command += " --db " + strconv.Itoa(db)
	}
}
