// Package fileerr says why a file is rejected, and what the operator can do about it.
//
// A decoder returns [Damaged] or [Foreign], and the caller that knows the path completes the error with [Kind.Reject].
// regular.go rejects pipes and devices before they are opened.
package fileerr

import (
	"errors"
	"fmt"
	"io"

	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/stint-dev/stint/persist/internal/boltfile"
)

// The reasons for a rejection. Package persist exports these values.
var (
	// ErrLocked: another process uses the folder or the file.
	ErrLocked = errors.New("in use by another process")
	// ErrForeign: the file is not of the expected kind.
	ErrForeign = errors.New("not a state file of stint")
	// ErrDamaged: the file is of the expected kind, but its content has changed.
	ErrDamaged = errors.New("damaged")
	// ErrFormat: the file was written by a newer program.
	ErrFormat = errors.New("of a newer format")
)

// Damaged returns ErrDamaged with a reason. Kind.Reject adds the path.
func Damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrDamaged, fmt.Errorf(format, args...))
}

// Foreign returns ErrForeign with a reason. Kind.Reject adds the path.
func Foreign(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrForeign, fmt.Errorf(format, args...))
}

// Error rejects a file or directory. It says why, and what to do.
type Error struct {
	Fact       string
	Advice     string // for a server that starts
	ToolAdvice string // for Backup and Inspect; "": the same
	Sentinel   error  // such as ErrDamaged
	Cause      error
}

func (e *Error) Error() string   { return e.Fact + ": " + e.Advice }
func (e *Error) Unwrap() []error { return []error{e.Sentinel, e.Cause} }

// ForTool words an error for Backup and Inspect: they start no server and cannot choose another folder.
func ForTool(err error) error {
	if e, ok := err.(*Error); ok && e.ToolAdvice != "" {
		other := *e
		other.Advice = e.ToolAdvice
		return &other
	}
	return err
}

// Kind describes a kind of file, in the words of its errors.
type Kind struct {
	Name      string // the … FILE is damaged
	Expected  string // FILE is not …; "": any other file counts as damaged
	IfNewer   string // what to do if a newer version has written it
	IfDamaged string // what to do if it is damaged
}

// ReplaceNode is the way out when Raft's files are damaged.
const ReplaceNode = "remove the node from the cluster, move its directory away and let it join again; without other nodes, restore a backup"

// NameStateFile is the advice of a tool that was given another file.
const NameStateFile = "name the state.db of a server's folder, the folder, or a backup"

// Reject words an error of reading path as a sentence with advice.
func (k *Kind) Reject(path string, err error) error {
	var done *Error
	if err == nil || errors.As(err, &done) {
		return err
	}
	e := &Error{Cause: err}
	other := errors.Is(err, boltfile.ErrNotBolt)
	switch {
	case errors.Is(err, ErrFormat):
		e.Sentinel = ErrFormat
		e.Advice = k.IfNewer
		e.ToolAdvice = "use that version"
		e.Fact = fmt.Sprintf("the %s %s %s", k.Name, path, Reason(err))
	case k.Expected != "" && (other || errors.Is(err, ErrForeign)):
		reason := Reason(err)
		if other {
			reason = "its first bytes are those of something else"
		}
		e.Sentinel = ErrForeign
		e.Advice = "choose another folder with --dir, or move the file away"
		e.ToolAdvice = NameStateFile
		e.Fact = fmt.Sprintf("%s is not %s: %s; it was not touched", path, k.Expected, reason)
	case other, errors.Is(err, ErrDamaged), errors.Is(err, boltfile.ErrDamaged), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		// EOF: the file has become shorter, which must not look like its end.
		e.Sentinel = ErrDamaged
		e.Advice = k.IfDamaged
		e.Cause = errors.New(Reason(err))
		e.Fact = fmt.Sprintf("the %s %s is damaged: %s; it was not touched", k.Name, path, Reason(err))
	case errors.Is(err, bolterrors.ErrTimeout):
		e.Sentinel = ErrLocked
		e.Advice = "stop that one, or choose another folder with --dir"
		e.Fact = fmt.Sprintf("the %s %s is in use by another process", k.Name, path)
	default:
		return fmt.Errorf("read the %s %s: %w", k.Name, path, err)
	}
	return e
}

// Reason is an error without the sentinel in front of it, which the sentence already contains.
func Reason(err error) string {
	if w, ok := err.(interface{ Unwrap() []error }); ok {
		if in := w.Unwrap(); len(in) == 2 {
			return in[1].Error()
		}
	}
	return err.Error()
}
