package operate

import (
	"cmp"
	"context"
	"net/url"
	"slices"

	"github.com/stint-dev/stint/server/internal/rulekey"
)

// resolveAsTypedOrDecoded is resolveCaller for a caller that may be copied from a URL, whose parameters the rules
// count in decoded form. The reading that is in use wins. If neither is, the decoded one does, unless a rule also
// counts a value that is never decoded, such as a header's.
func resolveAsTypedOrDecoded(ctx context.Context, s Server, named target, typed string) (target, error) {
	t, err := resolveCaller(ctx, s, named, typed)
	decodedText := decodePercent(typed)
	named.forms, named.scope = named.forms.withURIParts(), cmp.Or(named.scope, named.name)
	if err != nil || decodedText == typed || len(named.forms) == 0 || t.isLiteral || t.candidates != nil {
		return t, err
	}
	decoded, err := resolveCaller(ctx, s, named, decodedText)
	if err != nil || !(decoded.isBuiltByRule() || decoded.needsCounterScan()) {
		return t, err
	}
	keys, err := t.findKeysInUse(ctx, s)
	isStoredKey := t.id == typed && t.isFullKey && len(keys) > 0
	if err != nil || isStoredKey {
		return t, err
	}
	decodedKeys, err := decoded.findKeysInUse(ctx, s)
	switch {
	case err != nil, len(keys) > 0 && len(decodedKeys) == 0:
		return t, err
	case len(keys) == 0 && len(decodedKeys) == 0:
		keys = slices.DeleteFunc(t.knownCounterKeys(), func(key string) bool {
			form, parts := t.forms.match(t.trimPolicy(key))
			return parts == nil || form.hasURIPart()
		})
	}
	if len(keys) > 0 {
		decoded.candidates = []string{decoded.spelling()}
	}
	for _, key := range keys {
		decoded.candidates = append(decoded.candidates, t.spellCounter(key))
	}
	return decoded, nil
}

// decodePercent decodes the %XX escapes in text. It returns text unchanged if an escape is malformed.
func decodePercent(text string) string {
	decoded, err := url.PathUnescape(text)
	if err != nil {
		return text
	}
	return decoded
}

// withURIParts returns the forms that have a query or path parameter.
func (all keyForms) withURIParts() keyForms {
	return slices.DeleteFunc(slices.Clone(all), func(f keyForm) bool { return !f.hasURIPart() })
}

func (f keyForm) hasURIPart() bool {
	return f.domain == "" && slices.ContainsFunc(f.parts, func(p keyPart) bool { return rulekey.FromURI(string(p.Key)) })
}
