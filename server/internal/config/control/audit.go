package control

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/stint-dev/stint/server/internal/access/audit"
	"github.com/stint-dev/stint/server/internal/revision"
)

// maxClaimedAuthor is the maximum length in bytes of the author name that a client supplies. The rest of maxAuthor
// is for the name of the ACL user.
const maxClaimedAuthor = 100

// Author formats the author of a change as "known (claim)". known is the authenticated identity, such as "user
// alice" or "application". claim is an optional name that the client supplies. The identity comes first, so a
// client cannot attribute its change to another user or to the nodes' files.
func Author(known, claim string) (string, error) {
	known = strings.ToValidUTF8(known[:min(len(known), maxAuthor-maxClaimedAuthor-len(" ()"))], "?")
	switch {
	case claim == "":
		return known, nil
	case len(claim) > maxClaimedAuthor || !utf8.ValidString(claim) || strings.ContainsFunc(claim, func(c rune) bool { return !strconv.IsPrint(c) }):
		return known, &Error{Invalid, fmt.Sprintf("invalid author %.40q: want printable text of at most %d bytes", claim, maxClaimedAuthor)}
	}
	return known + " (" + claim + ")", nil
}

// Word returns the prefix of the error reply for c. The audit log records the same word as the result.
func (c Code) Word() string {
	switch c { // these two codes use the same prefixes as all other commands
	case Unavailable:
		return "CLUSTERDOWN"
	case Unclear:
		return "INDETERMINATE"
	}
	return strings.ToUpper(string(c))
}

// Audit logs a change with its outcome, unless it is a dry run. The caller fills in the requester in line. Files
// may contain secrets, so only their kinds are logged. A change that has a Result is applied, even if err says that
// it is unsaved.
func (c *Controller) Audit(line audit.Line, q *Change, r *Result, err error) {
	if q.DryRun {
		return
	}
	line.Action, line.Result = "REVISION APPLY", "ok"
	if q.Rollback {
		line.Action = "REVISION ROLLBACK"
	}
	if r != nil && r.Restores > 0 {
		line.Action += fmt.Sprint(" ", r.Restores)
	} else if q.To > 0 {
		line.Action += fmt.Sprint(" ", q.To)
	}
	for _, k := range revision.Kinds {
		if q.Files[k] != nil {
			line.Action += " FILE " + string(k)
		}
		if slices.Contains(q.Remove, k) {
			line.Action += " REMOVE " + string(k)
		}
	}
	if r == nil {
		line.Result = toError(err).Code.Word()
	} else if r.Revision != nil {
		line.Revision = r.Revision.Number
	}
	audit.Write(c.o.Log, line)
}
