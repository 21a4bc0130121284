package page

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/server/internal/acl"
	"github.com/stint-dev/stint/server/operate"
)

// maxBody is the longest question that is read, bytes: a key has 4 KiB, and four letters for a byte at most.
const maxBody = 32 << 10

// serveKeys answers those who may see keys.
func (p *Page) serveKeys(w http.ResponseWriter, r *http.Request, who visitor) {
	server := operate.Node{Server: p.node, Addr: r.RemoteAddr, Password: who.password}
	if who.Name != acl.Default {
		server.User = who.Name
	}
	query := r.URL.Query()
	var v any
	var err error
	server.DB, err = strconv.Atoi(cmp.Or(query.Get("db"), "0"))
	if err != nil {
		fail(w, http.StatusBadRequest, "The database must be a number.")
		return
	}
	switch {
	case r.URL.Path == "/api/top" && (who.Rights() != nil || server.DB != 0): // the shared answer has everybody's keys of database 0
		if !p.work.take(r, func() { v, err = operate.Top(r.Context(), server) }) {
			return
		}
	case r.URL.Path == "/api/top":
		p.top.answer(w, func() (any, error) { return operate.Top(r.Context(), server) })
		return
	case r.URL.Path == "/api/keys":
		if !p.work.take(r, func() { v, err = operate.Search(r.Context(), server, query.Get("part"), query.Get("from")) }) {
			return
		}
	case r.Method == http.MethodPost:
		v, err = p.act(w, r, server)
	default:
		var k *operate.Key
		if k, err = operate.Look(r.Context(), server, query.Get("key")); err == nil {
			p.locate(k)
			nameDatabase(k, server.DB)
			p.lookInOtherDatabases(r.Context(), k, server, who)
			v = shownKey{k, !p.mayChange(who, k.Key)}
		}
	}
	if refused := operate.Error(""); errors.As(err, &refused) && strings.HasPrefix(string(refused), "NOPERM") {
		body, _ := json.Marshal(map[string]any{"error": err.Error(), "denied": true})
		write(w, http.StatusForbidden, body)
		return
	}
	if errors.Is(err, errChanged) {
		body, _ := json.Marshal(map[string]any{"error": err.Error(), "changed": true})
		write(w, http.StatusBadRequest, body)
		return
	}
	if err != nil {
		status := http.StatusBadRequest
		if refused := operate.Error(""); errors.As(err, &refused) && !strings.HasPrefix(string(refused), "ERR") {
			status = http.StatusServiceUnavailable
		}
		fail(w, status, err.Error())
		return
	}
	answer(w, v)
}

// shownKey is a key, and whether the visitor may only look at it.
type shownKey struct {
	*operate.Key
	ReadOnly bool `json:"read_only,omitempty"`
}

// lookInOtherDatabases skips a visitor who lacks the commands for it, because the page asks every second and would fill
// the ACL log.
func (p *Page) lookInOtherDatabases(ctx context.Context, k *operate.Key, server operate.Node, who visitor) {
	if who.Runs(p.node.Commands.Named([]byte("info"))) && who.Runs(p.node.Commands.Named([]byte("select"))) {
		k.LookInOtherDatabases(ctx, server, server.DB)
	}
}

// mayChange reports whether the buttons of a key can be of use to the visitor.
func (p *Page) mayChange(who visitor, key string) bool {
	runs := func(name string) bool { return who.Runs(p.node.Commands.Named([]byte(name))) }
	return who.MayWrite([]byte(key)) && (runs("del") || runs("override|set"))
}

// errChanged keeps one operator from ending the block of another without knowing of it.
var errChanged = errors.New("somebody else has changed this key meanwhile: look at it again")

// act changes a key and shows it as it is afterwards.
func (p *Page) act(w http.ResponseWriter, r *http.Request, server operate.Node) (*operate.Key, error) {
	var change struct {
		Key, Action string
		Limit, For  string  // of a raise; without Limit, the one that the action describes
		Exception   *string // that whoever presses the button sees, empty if the key has none
	}
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBody)).Decode(&change); err != nil {
		return nil, errors.New(`the body must be {"key": …, "action": …}`)
	}
	attrs := []any{"key", change.Key, "action", change.Action, "from", r.RemoteAddr}
	if change.Limit != "" {
		attrs = append(attrs, "limit", change.Limit, "for", change.For)
	}
	if via := r.Header.Get("X-Forwarded-For"); via != "" {
		attrs = append(attrs, "forwarded_for", via) // as the proxy says, or whoever wrote it
	}
	ctx := context.WithoutCancel(r.Context()) // a change has several steps
	k, err := operate.Look(ctx, server, change.Key)
	if err == nil {
		now := ""
		if k.Exception != nil {
			now = k.Exception.Text
		}
		if change.Exception != nil && *change.Exception != now {
			err = errChanged
		} else if change.Action == "raise" && change.Limit+change.For != "" {
			err = k.Raise(ctx, server, change.Limit, change.For)
		} else {
			err = k.Act(ctx, server, change.Action)
		}
	}
	if err != nil {
		p.log.Warn("a change on the operator's page has failed", append(attrs, "error", err)...)
		return nil, err
	}
	p.log.Info("a key was changed on the operator's page", attrs...)
	p.top.outdate()
	forgot := k.Forgot
	if k, err = operate.Look(ctx, server, change.Key); err == nil {
		k.SayForgotten(forgot)
		p.locate(k)
		nameDatabase(k, server.DB)
	}
	return k, err
}

// nameDatabase makes the shell commands of a key's actions act on the database in which it was found.
func nameDatabase(k *operate.Key, db int) {
	for i := 0; db != 0 && i < len(k.Actions); i++ {
		k.Actions[i].Command += " --db " + strconv.Itoa(db)
	}
}
