package check

import (
	"bytes"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
)

// InlineParser parses inline limits, and remembers the last few. A gateway sends the same limits with every check,
// and parsing one costs as much as deciding it. The zero value is ready to use.
type InlineParser struct {
	specs    [4][]byte // specs[i] is the text of policies[i]; empty if the entry is unused
	oldest   uint      // index of the next entry to replace
	policies [4]engine.Policy
}

// Parse returns the policy for an inline limit such as token-bucket:20:100/m. The caller must not modify the
// result, which is valid until the next call.
func (p *InlineParser) Parse(spec []byte) (*engine.Policy, *policy.Error) {
	for i := range p.specs {
		if len(spec) > 0 && bytes.Equal(p.specs[i], spec) {
			return &p.policies[i], nil
		}
	}
	return p.replaceOldest(spec)
}

func (p *InlineParser) replaceOldest(spec []byte) (*engine.Policy, *policy.Error) {
	var parsed policy.Policy
	if err := policy.ParseInline(spec, &parsed); err != nil {
		return nil, err
	}
	i := p.oldest
	p.oldest = (i + 1) % uint(len(p.specs))
	p.specs[i] = append(p.specs[i][:0], spec...)
	p.policies[i] = engine.NewPolicy(parsed)
	return &p.policies[i], nil
}
