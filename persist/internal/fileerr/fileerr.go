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
	// ErrLocked: another process uses the directory or the file.
	ErrLocked = errors.New("in use by another process")
	// ErrForeign: the file is not of the expected kind.
	ErrForeign = errors.New("wrong kind of file")
	// ErrDamaged: the file is of the expected kind, but is corrupt.
	ErrDamaged = errors.New("corrupt")
	// ErrFormat: the file was written by a newer program.
	ErrFormat = errors.New("written in a newer format")
)

// Damaged returns ErrDamaged with a reason. Kind.Reject adds the path.
func Damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrDamaged, fmt.Errorf(format, args...))
}

// Foreign returns ErrForeign with a reason. Kind.Reject adds the path.
func Foreign(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrForeign, fmt.Errorf(format, args...))
}

// Error explains why a file or directory was rejected, and what the operator can do.
type Error struct {
	Fact       string
	Advice     string // shown at server startup
	ToolAdvice string // replaces Advice for tools such as Backup and Inspect; optional
	Sentinel   error  // such as ErrDamaged
	Cause      error
}

func (e *Error) Error() string   { return e.Fact + ": " + e.Advice }
func (e *Error) Unwrap() []error { return []error{e.Sentinel, e.Cause} }

// ForTool replaces an Error's Advice with its ToolAdvice, if any. Backup and Inspect use it, because advice about
// starting a server does not apply to them.
func ForTool(err error) error {
	if e, ok := err.(*Error); ok && e.ToolAdvice != "" {
		other := *e
		other.Advice = e.ToolAdvice
		return &other
	}
	return err
}

// Kind holds the text for error messages about one kind of file.
type Kind struct {
	Name      string // as in "the <Name> FILE is damaged"
	Expected  string // as in "FILE is not <Expected>"; if empty, a non-bbolt file is reported as corrupt
	IfNewer   string // advice for a file written by a newer version
	IfDamaged string // advice for a corrupt file
}

// ReplaceNode is the advice for corrupt Raft files.
const ReplaceNode = "remove the node from the cluster, move its directory away and let it join again; without other nodes, restore a backup"

// NameStateFile is the advice when a tool is given something other than a state file.
const NameStateFile = "specify a data directory, its state.db, or a backup"

// Reject adds the path to an error from reading a file. For a known cause, it returns an *Error with advice for the
// operator.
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
			reason = "it is not a bbolt database"
		}
		e.Sentinel = ErrForeign
		e.Advice = "choose another directory with --dir, or move the file away"
		e.ToolAdvice = NameStateFile
		e.Fact = fmt.Sprintf("%s is not %s: %s; it was not touched", path, k.Expected, reason)
	case other, errors.Is(err, ErrDamaged), errors.Is(err, boltfile.ErrDamaged), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		// EOF here means a truncated file. Do not wrap it, or callers could mistake it for the normal end of the
		// data.
		e.Sentinel = ErrDamaged
		e.Advice = k.IfDamaged
		e.Cause = errors.New(Reason(err))
		e.Fact = fmt.Sprintf("the %s %s is damaged: %s; it was not touched", k.Name, path, Reason(err))
	case errors.Is(err, bolterrors.ErrTimeout):
		e.Sentinel = ErrLocked
		e.Advice = "stop that process, or choose another directory with --dir"
		e.Fact = fmt.Sprintf("the %s %s is in use by another process", k.Name, path)
	default:
		return fmt.Errorf("read the %s %s: %w", k.Name, path, err)
	}
	return e
}

// Reason returns the text of err without the leading sentinel, such as ErrDamaged.
func Reason(err error) string {
	if w, ok := err.(interface{ Unwrap() []error }); ok {
		if in := w.Unwrap(); len(in) == 2 {
			return in[1].Error()
		}
	}
	return err.Error()
}
