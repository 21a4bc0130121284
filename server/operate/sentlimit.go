package operate

import (
	"context"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/internal/rulekey"
)

// cutSentPeriod splits off the period, such as ",1h", that ends the key of a limit that Envoy sends.
func cutSentPeriod(key string) (descriptor, period string) {
	if comma := strings.LastIndex(key, ","); comma > strings.LastIndex(key, "=") {
		return key[:comma], key[comma:]
	}
	return key, ""
}

// addFormOfSentLimit adds a form if the target is the whole key of a limit that Envoy sends, and such keys are hashed.
// RULES FORMS lacks that form, because the limit needs no rule. Only the names of the entries are sent to the server.
func (t *target) addFormOfSentLimit(ctx context.Context, s Server) error {
	descriptor, _ := cutSentPeriod(t.caller)
	domain, entries, _ := rulekey.ParseDescriptor[keyPart]([]byte(descriptor))
	if len(entries) == 0 || string(rulekey.AppendDomain(nil, domain)) != t.name {
		return nil
	}
	_, parts := t.forms.match(t.caller)
	_, hasHashedForm := t.forms.canonicalizeWholeKey(t.caller)
	if parts != nil || hasHashedForm {
		return nil
	}
	for i, entry := range entries {
		name, _ := rulekey.CutSecret(string(entry.Key))
		entries[i] = keyPart{Key: []byte(name), Value: []byte("*")}
	}
	replies, err := runCommands(ctx, s, []string{"RULES", "KEYS", t.name, string(rulekey.Descriptor(domain, entries))})
	if err != nil {
		return err
	}
	sameName := func(asked, stored keyPart) bool {
		name, _ := rulekey.CutSecret(string(stored.Key))
		return name == string(asked.Key)
	}
	for _, key := range replyStrings(replies[0]) {
		stored := parseKeyForm(t.trimPolicy(key))
		if !stored.hasSecret() || stored.domain != string(domain) || !slices.EqualFunc(entries, stored.parts, sameName) {
			continue
		}
		for i := range stored.parts {
			stored.parts[i].Value = []byte("*")
		}
		form := parseKeyForm(string(rulekey.Descriptor(domain, stored.parts)))
		form.isOfSentLimit = true
		t.forms = append(t.forms, form)
	}
	return nil
}
