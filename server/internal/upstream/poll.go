package upstream

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/resp"
)

// pollEvery is how often the sidecar asks whether the revision has changed.
const pollEvery = time.Second

// listEvery returns the pause after a list of policies with so many bytes, unless the revision changes. It grows from a
// second so that a sidecar reads about 64 KiB a second at most.
func listEvery(size int) time.Duration {
	return min(time.Second*time.Duration(1+size>>16), 30*time.Second)
}

// Bounds of what the upstream says of a revision, in bytes.
const (
	maxToken  = 128
	maxAuthor = 256
)

// polled is what a node has said of its configuration.
type polled struct {
	err   error // a denial, or what is wrong with a reply; the node can still decide
	older bool  // the node, or another of its cluster, knows no revisions
	// lacksKeys says that the user may list the policies but not read rules, as is enough for a sidecar without gateways.
	lacksKeys bool
	token     string // of its revision; "": it has told none

	revision *revision.Revision       // nil: the sidecar keeps its own
	packed   map[revision.Kind]string // the documents of revision that the sidecar follows
	list     *resp.Reply              // the policies; nil: they were not read
	raw      []byte                   // the reply that has list
}

// poll asks a node for what has changed. After an error the node is of no use.
//
// An earlier revision than the sidecar's means a shard that lags, or a restore. Only the first shard can tell them
// apart, and confirm says to ask it.
func (s *Store) poll(n *node, confirm bool) (p *polled, err error) {
	due := !time.Now().Before(n.listDue)
	switch {
	case n.lacksSince:
		p = &polled{older: true}
	case !n.keysDenied.IsZero() && (len(s.o.Follows) == 0 || time.Since(n.keysDenied) < recently):
		p = &polled{lacksKeys: true}
	default:
		if p, err = s.since(n, "POLICIES", due); err != nil {
			return nil, err
		}
	}
	switch {
	case p.token == "" && due && !isDenial(p.err):
		if err := n.listPolicies(p); err != nil {
			return nil, err
		}
	case confirm && p.token != "" && p.revision == nil && p.token != s.following.Load().token:
		if first, err := s.since(n, "FIRST", true); err == nil && first.token != "" {
			p = first
		} else if failure := n.control.failure(); failure != nil {
			return nil, failure
		}
	}
	if p.list != nil {
		size := len(p.raw)
		for _, doc := range p.packed {
			size -= len(doc)
		}
		n.listDue = time.Now().Add(listEvery(size))
	}
	return p, nil
}

// since sends POLICY LIST SINCE, with the option if with is set.
func (s *Store) since(n *node, option string, with bool) (*polled, error) {
	call, ours := newCall(), s.following.Load().token
	words := []string{"POLICY", "LIST", "SINCE", ours}
	if with {
		words = append(words, option)
	}
	add(call, words...)
	if err := n.control.do(call); err != nil {
		return nil, err
	}
	switch err := errorOf(call.replies); {
	case err == nil:
		return readSince(call.replies, ours, s.o.Follows), nil
	case strings.HasPrefix(err.Error(), "ERR wrong number of arguments"):
		n.lacksSince = true // an upgrade ends the connection
		return &polled{older: true}, nil
	case strings.HasPrefix(err.Error(), "NOPERM No permissions to access a key"):
		n.keysDenied = time.Now()
		return &polled{lacksKeys: true}, nil
	case isDenial(err), code(err) == "ERR":
		return &polled{err: err}, nil
	default:
		return nil, err
	}
}

// listPolicies adds the reply of a plain POLICY LIST to p.
func (n *node) listPolicies(p *polled) error {
	call := newCall()
	add(call, "POLICY", "LIST")
	if err := n.control.do(call); err != nil {
		return err
	}
	switch list, err := read(call.replies), errorOf(call.replies); {
	case isDenial(err):
		p.err = err
	case err != nil:
		return err
	case list.Kind != '*':
		p.err = errors.New("the reply to POLICY LIST is no list")
	default:
		p.list, p.raw = &list, call.replies
	}
	return nil
}

// readSince reads a reply to POLICY LIST SINCE ours. It ignores fields that it does not know.
func readSince(raw []byte, ours string, follows []revision.Kind) *polled {
	reply := read(raw)
	if reply.Kind == '_' {
		return &polled{older: true}
	}
	wrong := func(field string) *polled {
		return &polled{err: fmt.Errorf("the reply to POLICY LIST SINCE has no valid %s, so this sidecar keeps its rules", field)}
	}
	fields := fieldsOf(&reply)
	p := &polled{token: fields["token"].Text, raw: raw}
	number := revision.NumberOf(p.token)
	if len(p.token) > maxToken || (number == 0 && p.token != revision.NoToken) {
		return wrong("token")
	}
	_, whole := fields["time"]
	if p.token != ours && !whole && number < revision.NumberOf(ours) {
		return p
	}
	if list, has := fields["policies"]; list.Kind == '*' {
		p.list = &list
	} else if has || p.token != ours {
		return wrong("policies")
	}
	if p.token == ours {
		return p
	}
	at, err := time.Parse(time.RFC3339Nano, fields["time"].Text)
	at = at.UTC()
	if err != nil || at.Year() < 0 || at.Year() > 9999 { // JSON has no others
		return wrong("time")
	}
	p.revision = &revision.Revision{Number: number, Time: at, Author: printable(fields["author"].Text), Source: revision.Source(printable(fields["source"].Text))}
	p.packed = map[revision.Kind]string{}
	for _, k := range follows {
		doc := fields[string(k)]
		if doc.Kind != '$' { // which is not the same as having no rules
			return wrong(string(k))
		}
		p.packed[k] = doc.Text
	}
	return p
}

// read returns a reply, or one without a Kind.
func read(raw []byte) resp.Reply {
	reply, _ := resp.Read(bufio.NewReader(bytes.NewReader(raw)))
	return reply
}

// fieldsOf returns the values of a map by their names.
func fieldsOf(m *resp.Reply) map[string]resp.Reply {
	fields := map[string]resp.Reply{}
	for i := 0; i+1 < len(m.Items); i += 2 {
		fields[m.Items[i].Text] = m.Items[i+1]
	}
	return fields
}

// printable makes a text of the upstream fit for INFO and a terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, text[:min(len(text), maxAuthor)])
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
