package tools

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/health"
	"github.com/stint-dev/stint/server/input"
)

const (
	uploadArgBytes     = 4 << 10   // bytes per argument; the lowest --max-argument that a server can have
	uploadCommandBytes = 256 << 10 // bytes of one RAFT RESTORE WRITE
	uploadPause        = 500 * time.Millisecond
	// peersTimeout is how long to wait for the node to find its peers if --wait is not given. New pods find each
	// other only after DNS caches expire.
	peersTimeout = time.Minute
	// servingTimeout is how long to wait for the node to start serving after it has received the backup. A longer
	// --wait takes precedence.
	servingTimeout = 5 * time.Minute
)

// restoreToNode sends the backup to a node that runs with --await-restore.
func (c *restoreCommand) restoreToNode(p *cli.Process, node *endpoint) error {
	err := c.upload(p, node)
	replyErr := replyError("")
	switch {
	case !errors.As(err, &replyErr):
		return err
	case errorCode(replyErr) == "NOTAWAITED" && c.IfAwaited:
		_, err = fmt.Fprintf(p.Stdout, "nothing was restored, because %s replies: %s\n", node, input.Printable(replyErr.Error()))
		return err
	case errorCode(replyErr) == "NOTYET" && c.Wait == 0:
		replyErr += "; --wait keeps trying"
	case errorCode(replyErr) == "NOPERM":
		replyErr += "; a restore needs a --user with +raft|restore and write access to all keys (~*)"
	}
	return fmt.Errorf("the node at %s rejected the backup: %s", node, replyErr.withAdvice())
}

func (c *restoreCommand) upload(p *cli.Process, node *endpoint) error {
	waits := &retrier{w: p.Stderr, until: time.Now().Add(c.Wait)}
	if c.command.Typed("wait") == nil {
		waits.minNotYetWait = peersTimeout
	}
	if c.IfAwaited { // probe the node first: if it needs no backup, the file need not exist
		if err := waits.retry(func() error { return sendBackupFile(node, nil) }); err != nil {
			return err
		}
	}
	if err := c.loadAndVerifyBackup(p.Stdin); err != nil {
		return err
	}
	latest := c.maxRestoredTime()
	f, err := c.openAsImportFile(p.Stderr, latest)
	if err != nil {
		return err
	}
	defer f.Close()
	c.scratch.remove() // clean up now, because the user may interrupt the wait below
	info, err := cluster.CheckBackup(f)
	if err != nil {
		return fmt.Errorf("convert the backup: %w", err)
	}
	if err := waits.retry(func() error { return sendBackupFile(node, f) }); err != nil {
		return err
	}
	waits.until = time.Now().Add(max(c.Wait, servingTimeout))
	if err := waits.retry(func() error { return checkServing(node) }); err != nil {
		return fmt.Errorf("the node at %s has the backup, so do not send it again; stint status shows when it is in force: %s", node, err.Error())
	}
	facts := formatLatestDecision(info.Latest)
	if c.backup != nil { // a converted state file has no key count
		facts = fmt.Sprintf("%d keys, %s", info.Keys, facts)
	}
	if info.Shard != 0 {
		facts += ". " + connectShardsAdvice
	}
	_, err = fmt.Fprintf(p.Stdout, "restored %s into the cluster at %s, where it is in force: %s\n", c.describeRestored(&info), node, facts)
	return errors.Join(err, c.printClockNotice(p.Stdout, info.Latest, latest))
}

// openAsImportFile returns the backup as a cluster.ImportFile.
func (c *restoreCommand) openAsImportFile(stderr io.Writer, latest int64) (_ *os.File, err error) {
	path := c.path
	if c.backup == nil {
		state, err := persist.OpenState(path)
		if err != nil {
			return nil, err
		}
		defer state.Close()
		_ = printJournalWarning(stderr, persist.BackupInfo{Warning: state.Warning(), Latest: state.Latest()})
		path, err = c.writeTempFile("converted", func(w io.Writer) error {
			return cluster.WriteConverted(w, state.Latest(), state.RestoreLoss(), state.Each)
		})
		if err != nil {
			return nil, err
		}
	}
	if source := path; c.ResetClock || c.hasShards() {
		if path, err = c.writeTempFile("import", func(w io.Writer) error { return c.writeImportFile(w, source, latest) }); err != nil {
			return nil, err
		}
	}
	return os.Open(path)
}

// sendBackupFile uploads f over one connection. If f is nil, it only checks that the node would accept a backup.
func sendBackupFile(node *endpoint, f *os.File) error {
	q, err := node.connectAndSend(partTimeout, "RAFT", "RESTORE")
	if err != nil {
		return err
	}
	defer q.Conn.Close()
	if f == nil {
		return nil
	}
	buf := make([]byte, uploadCommandBytes)
	for offset := int64(0); ; offset += uploadCommandBytes {
		n, err := f.ReadAt(buf, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return permanentError{fmt.Errorf("read the backup: %w", err)}
		}
		if n == 0 {
			break
		}
		args := []string{"RAFT", "RESTORE", "WRITE"}
		for part := range slices.Chunk(buf[:n], uploadArgBytes) {
			args = append(args, string(part))
		}
		if _, err := q.callTransferStep(partTimeout, args...); err != nil {
			return fmt.Errorf("send the backup to %s: %w", node, err)
		}
	}
	if _, err = q.callTransferStep(wholeStateTimeout, "RAFT", "RESTORE", "COMMIT"); err != nil && errorCode(err) == "" {
		return permanentError{fmt.Errorf("the node at %s may or may not have accepted the backup (check stint status): %w", node, err)}
	}
	return err
}

// checkServing returns nil if the node is serving requests, and otherwise the reason why it is not.
func checkServing(node *endpoint) error {
	q, err := node.connect()
	if err != nil {
		return err
	}
	defer q.Conn.Close()
	text, err := q.callString("INFO")
	if info := health.Parse(text); err == nil && info["raft_serving"] != "1" {
		return errors.New(info["raft_why_not_serving"])
	}
	return err
}

// permanentError marks an error that must not be retried.
type permanentError struct{ error }

// retrier retries a step until a deadline, and prints the reason for the wait.
type retrier struct {
	w             io.Writer
	until         time.Time
	minNotYetWait time.Duration // NOTYET replies are retried for at least this long, counted from the first attempt
	lastReason    string
}

func (w *retrier) retry(step func() error) error {
	for attempt, begun := 0, time.Now(); ; attempt++ {
		err := step()
		code, option := errorCode(err), cli.OptionError(nil)
		late := !time.Now().Before(w.until) && (code != "NOTYET" || time.Since(begun) >= w.minNotYetWait)
		if err == nil || (code != "" && code != "NOTYET") || errors.As(err, &option) || errors.As(err, new(permanentError)) || late {
			return err
		}
		if reason := input.Printable(err.Error()); attempt > 1 && reason != w.lastReason {
			w.lastReason = reason
			fmt.Fprintln(w.w, "waiting:", reason)
		}
		<-time.After(uploadPause/2 + rand.N(uploadPause)) // jitter, so that two concurrent restores do not keep colliding
	}
}
