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
	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/health"
)

const (
	uploadPart    = 4 << 10   // bytes of one argument: the least --max-argument
	uploadCommand = 256 << 10 // bytes of one RAFT RESTORE WRITE
	uploadPause   = 500 * time.Millisecond
	// peersTimeout bounds the wait for a node's peers without --wait. New pods find each other only when DNS caches expire.
	peersTimeout = time.Minute
	// settleTimeout bounds the wait for a node that has the backup, unless --wait is longer.
	settleTimeout = 5 * time.Minute
)

// send restores the backup into a node that waits for one.
func (c *restoreCommand) send(p *cli.Process, node *endpoint) error {
	err := c.upload(p, node)
	refused := replyError("")
	switch {
	case !errors.As(err, &refused):
		return err
	case errorCode(refused) == "NOTAWAITED" && c.IfAwaited:
		_, err = fmt.Fprintf(p.Stdout, "nothing was restored, because %s replies: %s\n", node, render.Printable(refused.Error()))
		return err
	case errorCode(refused) == "NOTYET" && c.Wait == 0:
		refused += "; --wait keeps trying"
	}
	return fmt.Errorf("the node at %s does not take the backup: %s", node, refused.withAdvice())
}

func (c *restoreCommand) upload(p *cli.Process, node *endpoint) error {
	waits := &waiter{w: p.Stderr, until: time.Now().Add(c.Wait)}
	if c.command.Typed("wait") == nil {
		waits.forPeers = peersTimeout
	}
	if c.IfAwaited { // then the backup need not exist any more
		if err := waits.retry(func() error { return transfer(node, nil) }); err != nil {
			return err
		}
	}
	if err := c.load(p.Stdin); err != nil {
		return err
	}
	latest := c.latest()
	f, err := c.openImport(p.Stderr, latest)
	if err != nil {
		return err
	}
	defer f.Close()
	c.scratch.remove() // now, because the user may interrupt the wait
	info, err := cluster.CheckBackup(f)
	if err != nil {
		return fmt.Errorf("convert the backup: %w", err)
	}
	if err := waits.retry(func() error { return transfer(node, f) }); err != nil {
		return err
	}
	waits.until = time.Now().Add(max(c.Wait, settleTimeout))
	if err := waits.retry(func() error { return serving(node) }); err != nil {
		return fmt.Errorf("the node at %s has the backup, so do not send it again; stint status shows when it is in force: %s", node, err.Error())
	}
	facts := latestDecision(info.Latest)
	if c.backup != nil { // a converted state file has no count
		facts = fmt.Sprintf("%d keys, %s", info.Keys, facts)
	}
	if info.Shard != 0 {
		facts += ". " + connectShards
	}
	_, err = fmt.Fprintf(p.Stdout, "restored %s into the cluster at %s, where it is in force: %s\n", c.what(&info), node, facts)
	return errors.Join(err, c.tellOfClock(p.Stdout, info.Latest, latest))
}

// openImport returns the backup as a cluster.ImportFile.
func (c *restoreCommand) openImport(stderr io.Writer, latest int64) (_ *os.File, err error) {
	path := c.path
	if c.backup == nil {
		state, err := persist.OpenState(path)
		if err != nil {
			return nil, err
		}
		defer state.Close()
		_ = warnOfJournal(stderr, persist.BackupInfo{Warning: state.Warning(), Latest: state.Latest()})
		path, err = c.temporary("converted", func(w io.Writer) error {
			return cluster.WriteConverted(w, state.Latest(), state.RestoreLoss(), state.Each)
		})
		if err != nil {
			return nil, err
		}
	}
	if source := path; c.ResetClock || c.hasShards() {
		if path, err = c.temporary("import", func(w io.Writer) error { return c.writeImport(w, source, latest) }); err != nil {
			return nil, err
		}
	}
	return os.Open(path)
}

// transfer sends a file on one connection. Without a file it only asks whether the node would take one.
func transfer(node *endpoint, f *os.File) error {
	q, err := node.open("RAFT", "RESTORE")
	if err != nil {
		return err
	}
	defer q.nc.Close()
	if f == nil {
		return nil
	}
	buf := make([]byte, uploadCommand)
	for offset := int64(0); ; offset += uploadCommand {
		n, err := f.ReadAt(buf, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return final{fmt.Errorf("read the backup: %w", err)}
		}
		if n == 0 {
			break
		}
		words := []string{"RAFT", "RESTORE", "WRITE"}
		for part := range slices.Chunk(buf[:n], uploadPart) {
			words = append(words, string(part))
		}
		if _, err := q.doPart(words...); err != nil {
			return fmt.Errorf("send the backup to %s: %w", node, err)
		}
	}
	if _, err = q.doPart("RAFT", "RESTORE", "COMMIT"); err != nil && errorCode(err) == "" {
		return final{fmt.Errorf("the node at %s may or may not have taken the backup, which stint status shows: %w", node, err)}
	}
	return err
}

// serving returns why a node decides nothing, or nil.
func serving(node *endpoint) error {
	q, err := node.connect()
	if err != nil {
		return err
	}
	defer q.nc.Close()
	text, err := q.do("INFO")
	if info := health.Parse(text); err == nil && info["raft_serving"] != "1" {
		return errors.New(info["raft_why_not_serving"])
	}
	return err
}

// final is an error that another attempt does not cure.
type final struct{ error }

// waiter repeats a step until a deadline, and says what it waits for.
type waiter struct {
	w        io.Writer
	until    time.Time
	forPeers time.Duration // the least time for which a step is repeated after NOTYET
	told     string
}

func (w *waiter) retry(step func() error) error {
	for attempt, begun := 0, time.Now(); ; attempt++ {
		err := step()
		code, option := errorCode(err), cli.OptionError(nil)
		late := !time.Now().Before(w.until) && (code != "NOTYET" || time.Since(begun) >= w.forPeers)
		if err == nil || (code != "" && code != "NOTYET") || errors.As(err, &option) || errors.As(err, new(final)) || late {
			return err
		}
		if why := render.Printable(err.Error()); attempt > 1 && why != w.told {
			w.told = why
			fmt.Fprintln(w.w, "waiting:", why)
		}
		<-time.After(uploadPause/2 + rand.N(uploadPause)) // two restores that have collided do not collide again
	}
}
