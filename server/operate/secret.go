package operate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/rulekey"
)

// HashSecret replaces the value in an operator's NAME:VALUE with its hash, if a rule of that name or policy has a
// "secret:" key. It returns any other text unchanged, and does not send the value to the server. Pass the result to
// Look, Named, Search or Exceptions.
//
// A value without a name stays plain, because it may be any other key, and callers choose which hashes exist.
func HashSecret(ctx context.Context, s Server, typed string) (string, error) {
	key := Unescape(typed)
	word, caller, _ := strings.Cut(key, ":")
	if word == "" || caller == "" || isBareAddress(key) {
		return typed, nil
	}
	name, _, _ := policy.CutTier([]byte(word))
	t, err := resolveName(ctx, s, string(name))
	if err != nil || !t.forms.isSecretValue(caller) {
		return typed, ignorePermissionError(err)
	}
	return Escape(word + ":" + t.forms.hashCaller(caller)), nil
}

// ignorePermissionError returns nil for NOPERM, so that a user may search keys and list overrides without the
// permission to read the rules.
func ignorePermissionError(err error) error {
	if reply, _ := errors.AsType[Error](err); strings.HasPrefix(string(reply), "NOPERM") {
		return nil
	}
	return err
}

// findSecretHashes returns the hashes that the rules' secret headers would give a value. The result is empty if no
// rule has one, or if the user may not read the rules.
func findSecretHashes(ctx context.Context, s Server, value string) (hashes []string, err error) {
	names, err := listPoliciesAndRules(ctx, s)
	var commands [][]string
	for _, name := range names {
		commands = append(commands, []string{"RULES", "FORMS", name})
	}
	if len(commands) == 0 {
		return nil, ignorePermissionError(err)
	}
	replies, err := runCommands(ctx, s, commands...)
	for _, r := range replies {
		if forms := parseKeyForms(r); forms.isSecretValue(value) {
			hashes = append(hashes, forms.hashValue(value))
		}
	}
	return distinct(hashes), ignorePermissionError(err)
}

// addKeysOfSecret puts the keys that have the hash of value at the start of f.Keys, because they match exactly.
func (f *Found) addKeysOfSecret(ctx context.Context, s Server, value string) error {
	hashes, err := findSecretHashes(ctx, s, value)
	if err != nil {
		return err
	}
	for _, hash := range hashes {
		hashed, err := searchKeys(ctx, s, hash, "")
		if err != nil {
			return err
		}
		f.Keys = append(hashed.Keys, f.Keys...)
	}
	return nil
}

// findKeysInUse returns the keys that name a caller whom the server has seen. Under a secret rule those are whole
// keys, because t.id would be hashed even if another rule has counted the caller.
func (t *target) findKeysInUse(ctx context.Context, s Server) ([]string, error) {
	if !t.forms.isSecretValue(t.caller) {
		return []string{t.exactID()}, nil
	}
	keys, err := filterExistingKeys(ctx, s, t.ruleKeys)
	if len(keys) == 0 {
		keys = []string{t.id}
	}
	return keys, err
}

// checkSecretIsHashed returns an error for a header's key that no rule builds, if a rule has a secret. Such a key
// probably has the plain value, which an override or a grant would store without affecting any request.
func (t *target) checkSecretIsHashed() error {
	_, parts := t.forms.match(t.caller)
	if !t.forms.hasSecret() || parts != nil || !beginsWithHeader(t.caller) {
		return nil
	}
	return fmt.Errorf("no request can match the key %s: the keys of %s have the form %s. To find the key of a secret: stint why %[2]s:VALUE", Escape(t.id), t.name, t.forms)
}

func beginsWithHeader(caller string) bool { return strings.HasPrefix(lowerASCII(caller), "header:") }

// hasSecretHash reports whether the target is a hash, or a whole key of a secret rule.
func (t *target) hasSecretHash() bool {
	form, _ := t.forms.match(t.caller)
	return form.hasSecret() || rulekey.IsHash(t.caller)
}

// secretHeaders returns the form's hashed parts.
func (f keyForm) secretHeaders() (headers []string) {
	for _, p := range f.parts {
		if part, ok := rulekey.CutSecret(string(p.Key)); ok && f.domain == "" {
			headers = append(headers, part)
		}
	}
	return headers
}

func (f keyForm) hasSecret() bool { return len(f.secretHeaders()) > 0 }

func (all keyForms) hasSecret() bool { return slices.ContainsFunc(all, keyForm.hasSecret) }

// isSecretValue reports whether caller may be the value of a secret header, as opposed to an address, a hash or a
// whole key.
func (all keyForms) isSecretValue(caller string) bool {
	if !all.hasSecret() {
		return false
	}
	address, err := parseAddress(caller)
	isAddress := address.IsValid() || err != nil
	_, parts := all.match(caller)
	isWholeKey := parts != nil || beginsWithHeader(caller)
	return !isAddress && !isWholeKey && !rulekey.IsHash(caller)
}

// hashValue returns the hash of a secret value. Only some headers have an authentication scheme to normalize, and a
// value that has one is meant for such a header.
func (all keyForms) hashValue(value string) string {
	asAnyHeader := rulekey.Hash("", value)
	for _, f := range all {
		for _, header := range f.secretHeaders() {
			if hash := rulekey.Hash(header, value); hash != asAnyHeader {
				return hash
			}
		}
	}
	return asAnyHeader
}

// hashCaller returns the text that names a secret value after "NAME:".
func (all keyForms) hashCaller(value string) string { return all.completeHash(all.hashValue(value)) }

// completeHash returns the whole key for a hash, if only one key can contain the hash. Otherwise the hash stays, and
// stands for the value in all keys, as a plain value does.
func (all keyForms) completeHash(hash string) string {
	secret := slices.DeleteFunc(slices.Clone(all), func(f keyForm) bool { return !f.hasSecret() })
	if len(secret) != 1 || len(secret[0].parts) != 1 {
		return hash
	}
	return secret[0].secretHeaders()[0] + hash
}
