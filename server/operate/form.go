package operate

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/server/internal/rulekey"
	"github.com/stint-dev/stint/server/resp"
)

// part is a named value in a rule's key.
type part struct{ Key, Value []byte }

func (p part) isAddress() bool {
	return rulekey.NamesAddress(strings.TrimPrefix(string(p.Key), "header:"))
}

// isCounted reports of a form's address whether requests are counted under this spelling of a network.
func (p part) isCounted(value string) bool {
	counted, _ := rulekey.Network(rulekey.ParsePrefix(p.Value), network(value))
	return value == counted
}

// open reports of a form's part whether requests choose its value.
func (p part) open() bool { return slices.Contains(p.Value, '*') }

// form is what a rule counts by: an element of RULES FORMS.
type form struct {
	text   string
	domain string // empty: the rule is one of /check
	parts  []part
}

func parseForm(text string) form {
	if head, _, _ := strings.Cut(text, "="); strings.Contains(head, ",") {
		domain, parts, _ := rulekey.ParseDescriptor[part]([]byte(text))
		return form{text, string(domain), parts}
	}
	f := form{text: text}
	for word := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(word, "=")
		f.parts = append(f.parts, part{[]byte(name), []byte(value)})
	}
	return f
}

// composite reports whether one caller can have many keys of this form, which RULES KEYS cannot list.
func (f form) composite() bool {
	i := slices.IndexFunc(f.parts, part.open)
	return i >= 0 && slices.ContainsFunc(f.parts[i+1:], part.open)
}

// seesAddress reports whether the requests of this form are known to come with an address.
func (f form) seesAddress() bool {
	return f.domain == "" || slices.ContainsFunc(f.parts, part.isAddress)
}

// match returns the parts of a key, which is given without its policy's name, or nil if it has another form.
func (f form) match(key string) (parts []part) {
	if f.domain != "" {
		domain, parts, _ := rulekey.ParseDescriptor[part]([]byte(key))
		if strings.LastIndex(key, ",") > strings.LastIndex(key, "=") { // the period of a limit that the request brought
			parts = parts[:len(parts)-1]
		}
		same := func(want, got part) bool {
			return string(want.Key) == string(got.Key) && (want.open() || string(want.Value) == string(got.Value))
		}
		if string(domain) != f.domain || !slices.EqualFunc(f.parts, parts, same) {
			return nil
		}
		return parts
	}
	for i, p := range f.parts {
		last := i == len(f.parts)-1
		rest, ok := rulekey.CutPart([]byte(key), string(p.Key), last)
		if !ok {
			return nil
		}
		_, value, _ := strings.Cut(key[:len(key)-len(rest)], "=")
		if !last {
			value = strings.TrimSuffix(value, " ")
		}
		if (string(p.Key) == "ip" && !p.isCounted(value)) || value != rulekey.Value(string(p.Key), value) {
			return nil
		}
		parts, key = append(parts, part{p.Key, []byte(value)}), string(rest)
	}
	return parts
}

// forms are those of one policy or rule.
type forms []form

func formsOf(r resp.Reply) (all forms) {
	for _, item := range r.Items {
		all = append(all, parseForm(item.Text))
	}
	return all
}

// match returns the parts of a key by the first form that it has.
func (all forms) match(key string) (form, []part) {
	for _, f := range all {
		if parts := f.match(key); parts != nil {
			return f, parts
		}
	}
	return form{}, nil
}

// respell reports whether some form stores a value otherwise than it is typed, as a query's in lower case.
func (all forms) respell(value string) bool {
	return slices.ContainsFunc(all, func(f form) bool {
		return slices.ContainsFunc(f.parts, func(p part) bool {
			return rulekey.Value(string(p.Key), value) != value || len(rulekey.Spellings(caller.Prefix{}, string(p.Key), value)) > 1
		})
	})
}

// prefixed reports whether some form counts addresses by a prefix of its own.
func (all forms) prefixed() bool {
	return slices.ContainsFunc(all, func(f form) bool { return strings.Contains(f.text, "=*/") && f.domain == "" })
}

// address returns the address that a key is or contains, or zero.
func (all forms) address(key string) netip.Prefix {
	_, parts := all.match(key)
	for _, p := range parts {
		if n := network(string(p.Value)); p.isAddress() && n.IsValid() {
			return n
		}
	}
	return network(key)
}

// resemble reports whether a text is meant as a whole key, rightly spelled or not, rather than as a value.
func (all forms) resemble(text string) bool {
	head, _, found := strings.Cut(lower(text), "=")
	return found && (strings.ContainsAny(head, ":,(") || slices.ContainsFunc(all, func(f form) bool {
		return slices.ContainsFunc(f.parts, func(p part) bool { return strings.HasSuffix(":"+lower(string(p.Key)), ":"+head) })
	}))
}

func (all forms) String() string {
	var texts []string
	for _, f := range all {
		texts = append(texts, f.text)
	}
	return list(texts)
}

// list writes the first few of some keys.
func list(keys []string) string {
	if len(keys) > 5 {
		keys = append(keys[:5:5], "…")
	}
	return Escape(strings.Join(keys, ", "))
}
