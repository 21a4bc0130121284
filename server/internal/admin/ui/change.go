package ui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/server/operate"
)

// change is the body of a request to /api/key.
type change struct {
	Key, Action string

	// For raise, block and exempt. If all three are empty, the action runs as proposed.
	Limit, For, Note string
	Confirmed        bool // the operator has answered the questions

	Units, ID string // for a grant; Units is the text as typed
	Keep      bool   // for a grant: keep the units until they are spent

	Exception *string // the overrides that the user saw, one per line, to detect concurrent changes
}

// errChanged rejects an action that is based on a stale view, so that an operator cannot unknowingly end another
// operator's block.
var errChanged = errors.New("this key has changed since you opened the form: review the key and try again")

// unconfirmedError holds back a change that is probably a mistake, until the operator has answered these questions.
type unconfirmedError []string

func (questions unconfirmedError) Error() string { return strings.Join(questions, " ") }

// handleKeyAction runs the change in the request body, and returns the updated key.
func (p *Page) handleKeyAction(w http.ResponseWriter, r *http.Request, server operate.Node, who visitor) (*keyView, error) {
	var c change
	if err := readJSON(w, r, &c); err != nil {
		return nil, err
	}
	ctx := context.WithoutCancel(r.Context()) // a change has several steps, and must finish even if the client disconnects
	k, err := operate.LookForChange(ctx, server, c.Key)
	said := ""
	if err == nil {
		tracker := &outcomeTracker{Server: server}
		said, err = c.apply(ctx, tracker, k)
		err = tracker.annotate(err)
		p.top.invalidate()
	}
	p.logChange(r, &c, k, err)
	if err != nil {
		return nil, err
	}
	said = cmp.Or(said, "Done.")
	if k.Forgot > 0 {
		said += fmt.Sprintf(" Its usage of %d was forgotten.", k.Forgot)
	}
	k, err = k.Reload(ctx, server)
	if err != nil {
		return &keyView{Said: said}, nil // the change is made, and the next poll reports why the key cannot be read
	}
	p.setKeyShard(k)
	addDBFlagToActions(k, server.DB)
	shown := p.newKeyView(k, who)
	shown.Said = said
	return shown, nil
}

// apply makes the change. Only a grant has a result message.
func (c *change) apply(ctx context.Context, s operate.Server, k *operate.Key) (said string, err error) {
	if c.Action == "grant" { // no staleness check: a grant changes no override, and a retry must not be rejected
		return applyGrant(ctx, s, k, c.Units, c.ID, c.Keep)
	}
	if c.Exception != nil && *c.Exception != joinOverrideTexts(k) {
		return "", errChanged
	}
	if c.Limit+c.For+c.Note == "" {
		return "", k.Act(ctx, s, c.Action)
	}
	rule := operate.Rule{Words: []string{c.Limit}, For: c.For, Note: c.Note}
	if questions := k.Questions(rule); questions != nil && !c.Confirmed {
		return "", unconfirmedError(questions)
	}
	return "", k.ActWith(ctx, s, c.Action, rule)
}

// logChange logs a change that was made, or has failed with err. k is nil if the key could not be read.
func (p *Page) logChange(r *http.Request, c *change, k *operate.Key, err error) {
	if _, asks := errors.AsType[unconfirmedError](err); asks {
		return
	}
	attrs := []any{"from", r.RemoteAddr}
	if c.Limit != "" {
		attrs = append(attrs, "limit", c.Limit)
	}
	if c.Limit+c.For != "" {
		attrs = append(attrs, "for", c.For)
	}
	if c.Action == "grant" {
		attrs = append(attrs, "units", c.Units, "id", c.ID, "keep", c.Keep)
	}
	if via := r.Header.Get("X-Forwarded-For"); via != "" {
		attrs = append(attrs, "forwarded_for", via) // untrusted: any client can set this header
	}
	if err == nil {
		p.log.Info("a key was changed from the admin UI", append([]any{"key", k.Key, "action", c.Action}, attrs...)...)
		return
	}
	if k != nil && k.Known() { // any other key is only what the operator has typed, and errors repeat it
		attrs = append(attrs, "key", k.Key, "action", c.Action, "error", err)
	}
	p.log.Warn("failed to change a key from the admin UI", attrs...)
}

// joinOverrideTexts returns the texts of a key's overrides, one per line.
func joinOverrideTexts(k *operate.Key) string {
	var texts []string
	for _, l := range k.Layers {
		texts = append(texts, l.Text)
	}
	return strings.Join(texts, "\n")
}

// applyGrant runs the grant that the UI's form has submitted, and returns the result message.
func applyGrant(ctx context.Context, server operate.Server, k *operate.Key, amount, id string, keep bool) (message string, err error) {
	units, err := strconv.ParseInt(amount, 10, 64)
	if err != nil {
		return "", fmt.Errorf("invalid amount %.40q: want a whole number like 5000, or -5000 to take grants back", amount)
	}
	send := k.Grant
	if keep {
		send = k.GrantKept
	}
	message, _, err = send(ctx, server, units, id)
	return message, err
}
