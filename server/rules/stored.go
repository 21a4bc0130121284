package rules

import (
	"fmt"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
)

// DescribeRevision returns one printable line about the revision in a stored state, or "" if it has none.
func DescribeRevision(a *policy.Attachments) string {
	s := revision.DecodeHead(a)
	r := s.Current
	if s.Err != nil {
		return s.Err.Error()
	} else if r.Number == 0 {
		return ""
	}
	var kinds []string
	for _, k := range revision.Kinds {
		if r.Documents[k].ID != "" {
			kinds = append(kinds, string(k))
		}
	}
	if kinds == nil {
		kinds = []string{"no documents"}
	}
	return fmt.Sprintf("%d, made %s by %q, with %s", r.Number, r.Time.UTC().Format(time.RFC3339), r.Author, strings.Join(kinds, ", "))
}
