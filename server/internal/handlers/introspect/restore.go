package introspect

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
)

// restorer is a Cluster that can be initialized from a backup, such as cluster.Group.
type restorer interface {
	BeginRestore() (upload io.WriteCloser, commit func() error, err error)
}

// upload is a backup that a connection is sending.
type upload struct {
	io.WriteCloser
	commit func() error
}

// runRaftRestore receives a backup in chunks, because a backup can be too large for one command. The upload is tied
// to the connection, and is discarded when the connection closes or a write or commit fails.
func (s *Server) runRaftRestore(c *command.ConnCtx) {
	word := ""
	if len(c.Args) > 2 {
		word = strings.ToLower(string(c.Args[2]))
	}
	id := c.Conn.ID
	stored, _ := s.uploads.Load(id)
	switch u, begun := stored.(upload); {
	case len(c.Args) == 2:
		s.endRestoreUpload(id)
		replyRestoreResult(c, s.beginRestoreUpload(id))
	case word != "write" && word != "commit":
		c.W.Error(command.ErrInvalid("action", c.Args[2], "WRITE, COMMIT or nothing"))
	case (word == "write") != (len(c.Args) > 3):
		c.W.Error(command.ErrArity(c.Cmd))
	case !begun:
		c.W.Error("ERR no restore is in progress on this connection: start one with RAFT RESTORE")
	case word == "commit":
		replyRestoreResult(c, u.commit())
		s.endRestoreUpload(id)
	default:
		for _, part := range c.Args[3:] {
			if _, err := u.Write(part); err != nil {
				s.endRestoreUpload(id)
				c.W.Error("ERR the backup cannot be stored: " + err.Error())
				return
			}
		}
		c.W.OK()
	}
}

func (s *Server) beginRestoreUpload(id uint64) error {
	group, ok := s.Cluster.(restorer)
	if !ok {
		return fmt.Errorf("%w: this is a single server; stop it and use stint restore --dir", store.ErrNotAwaited)
	}
	w, commit, err := group.BeginRestore()
	if err == nil {
		s.uploads.Store(id, upload{w, commit})
	}
	return err
}

// endRestoreUpload discards the backup that a connection is sending.
func (s *Server) endRestoreUpload(id uint64) {
	if u, found := s.uploads.LoadAndDelete(id); found {
		_ = u.(upload).Close()
	}
}

// replyRestoreResult is like replyOKOrError, but adds the error codes that `stint restore` acts on.
func replyRestoreResult(c *command.ConnCtx, err error) {
	switch {
	case errors.Is(err, store.ErrNotAwaited):
		c.W.Error("NOTAWAITED " + err.Error())
	case errors.Is(err, store.ErrRestoreLater):
		c.W.Error("NOTYET " + err.Error())
	default:
		replyOKOrError(c, err)
	}
}
