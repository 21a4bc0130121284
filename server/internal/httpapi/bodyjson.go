package httpapi

import (
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
)

// bodyOptions accepts what v1 of encoding/json accepts: names in any case, repeated members and invalid UTF-8. A
// stricter decoder would respond with 400, after which a caller may fail open. Only the errors are v2's, because
// they name the member.
var bodyOptions = json.JoinOptions(
	jsonv1.DefaultOptionsV1(),
	jsonv1.ReportErrorsWithLegacySemantics(false),
	json.RejectUnknownMembers(true),
)

// checkList concatenates the lists if a body repeats the member "checks". By default, the decoder would merge the
// second list into the first field by field, so one check could get the cost of another.
type checkList struct {
	all     []bodyCheck
	members int
}

func (l *checkList) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	var more []bodyCheck
	err := json.UnmarshalDecode(d, &more)
	l.all = append(l.all, more...)
	l.members++
	return err
}

func (b *requestBody) decode(text []byte) error {
	const example = `Want {"checks": [{"policy": "api", "key": "alice", "cost": 1}]}`
	err := json.Unmarshal(text, b, bodyOptions)
	mismatch, wellFormed := errors.AsType[*json.SemanticError](err)
	switch {
	case wellFormed && errors.Is(err, json.ErrUnknownName):
		return fmt.Errorf("%s: unknown field %s", example, policy.Quote([]byte(mismatch.JSONPointer.LastToken())))
	case wellFormed && mismatch.JSONPointer == "":
		return fmt.Errorf("%s: the body is not an object", example)
	case wellFormed:
		return wrongTypeError(mismatch.JSONPointer)
	case err != nil:
		return fmt.Errorf("%s: %w", example, err)
	case len(b.Checks.all) == 0:
		return fmt.Errorf("%s: there are no checks", example)
	}
	return nil
}

// wrongTypeError says which type a member of the body must have.
func wrongTypeError(member jsontext.Pointer) error {
	parent, name := path.Split(strings.ToLower(string(member))) // the decoder ignores case
	switch {
	case name == "checks" || parent == "/checks/":
		return errors.New("invalid checks: want a list of objects")
	case parent != "/":
		return fmt.Errorf("invalid checks.%s: want a string", name)
	case name == "ttl":
		return errors.New(`invalid ttl: want a string like "10m"`)
	case name == "max_wait":
		return errors.New(`invalid max_wait: want a string like "500ms"`)
	}
	return fmt.Errorf("invalid %s: want a string", name)
}
