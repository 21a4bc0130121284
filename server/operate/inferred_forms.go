package operate

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/rulekey"
)

// maxInferredForms bounds the work for a policy whose application sends keys that merely resemble those of rules.
const maxInferredForms = 20

// inferForms takes a policy's forms from its stored keys if the server has no rules for it, because a sidecar can have
// a rules file of its own. t is a result of resolveName. An address, and a key that is counted as typed, need no scan.
func (t *target) inferForms(ctx context.Context, s Server, typed string) error {
	caller := t.trimPolicy(typed)
	address, parseErr := parseAddress(caller)
	isValue := !address.IsValid() && parseErr == nil && !strings.HasPrefix(caller, literalMarker)
	if t.name == "" || policy.IsRule(t.name) || len(t.forms) > 0 || !isValue {
		return nil
	}
	uses, err := readKeyUses(ctx, s, []string{typed})
	if err != nil || uses[0] == counted {
		return err
	}
	texts := map[string]bool{}
	err = t.sampleKeys(ctx, s, "*=*", func(key string) bool {
		if text := inferForm(key); text != "" {
			texts[text] = true
		}
		return len(texts) == maxInferredForms
	})
	for _, text := range slices.Sorted(maps.Keys(texts)) {
		t.forms = append(t.forms, parseKeyForm(text))
	}
	t.hasInferredForms = len(t.forms) > 0
	return err
}

// inferForm returns the form of a key that has a header, a cookie, a parameter or a hashed descriptor entry. It
// returns "" for any other key, which may as well be an application's.
func inferForm(key string) string {
	if f := parseKeyForm(key); f.domain != "" {
		for i := range f.parts {
			f.parts[i].Value = []byte("*")
		}
		if !f.hasSecret() {
			return ""
		}
		return string(rulekey.Descriptor([]byte(f.domain), f.parts))
	}
	var parts []string
	for last := false; !last; {
		head, _, _ := strings.Cut(key, "=")
		name, _, _ := strings.Cut(head, "(")
		rest, isFollowed := rulekey.CutPart([]byte(key), name, false)
		_, isWhole := rulekey.CutPart([]byte(key), name, true)
		if !isFollowed && !isWhole {
			return ""
		}
		if head == rulekey.SecretPart(name) && isNamedPart(name) {
			name = head
		}
		parts = append(parts, name+"=*")
		key, last = string(rest), !isFollowed
	}
	if !slices.ContainsFunc(parts, isNamedPart) {
		return ""
	}
	return strings.Join(parts, " ")
}

// buildRuleKeys does the work of RULES KEYS for inferred forms. Each caller is a value or a hash.
func (t *target) buildRuleKeys(callers []string) (keys []string) {
	for _, f := range t.forms {
		if f.hasMultipleWildcards() {
			continue
		}
		head, isHashed := rulekey.CutSecret(strings.TrimSuffix(f.text, "=*"))
		for _, caller := range callers {
			switch isHash := rulekey.IsHash(caller); {
			case isHash && isHashed:
				keys = append(keys, t.name+":"+head+caller)
			case isHash:
			case isHashed:
				keys = append(keys, t.name+":"+head+rulekey.Hash(f.secretParts()[0], caller))
			default:
				keys = append(keys, t.name+":"+f.buildKey(head+"="+caller))
			}
		}
	}
	return distinct(keys)
}
