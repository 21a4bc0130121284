package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gomodule/redigo/redis"
)

// process is a server that this program started. It is killed when the context that started it is cancelled.
type process struct {
	addr  string
	dir   string
	args  []string
	cmd   *exec.Cmd
	ended chan struct{}
}

// startProcess starts a server in dir, and waits until it replies to PING at addr.
func startProcess(ctx context.Context, dir, addr string, args []string) (*process, error) {
	return startAndAwaitReady(ctx, dir, addr, args, func(p *process) error {
		_, err := p.sendCommand("PING")
		return err
	})
}

// startAndAwaitReady starts a server in dir, and waits until ready returns nil.
func startAndAwaitReady(ctx context.Context, dir, addr string, args []string, ready func(*process) error) (*process, error) {
	log, err := os.Create(filepath.Join(dir, outputFile))
	if err != nil {
		return nil, err
	}
	defer log.Close() // the child process has its own descriptor
	p := &process{addr: addr, dir: dir, args: args, cmd: exec.CommandContext(ctx, args[0], args[1:]...), ended: make(chan struct{})}
	p.cmd.Dir, p.cmd.Stdout, p.cmd.Stderr = dir, log, log
	if p.usesTLS() {
		if err := writeCertificate(dir); err != nil {
			return nil, err
		}
	}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		_ = p.cmd.Wait() // output.log shows why the server exited
		close(p.ended)
	}()
	for deadline := time.Now().Add(time.Minute); ; {
		if err = ready(p); err == nil {
			return p, nil
		}
		select {
		case <-p.ended:
		case <-time.After(5 * time.Millisecond):
			if time.Now().Before(deadline) {
				continue
			}
			p.signalAndWait(syscall.SIGKILL)
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, attachLogs(fmt.Errorf("%s did not start: %w", filepath.Base(args[0]), err), p)
	}
}

// signalAndWait sends a signal to the server, and waits for it to exit.
func (p *process) signalAndWait(signal os.Signal) {
	_ = p.cmd.Process.Signal(signal)
	<-p.ended
}

func (p *process) dial() (redis.Conn, error) { return p.dialWithOptions() }

func (p *process) dialWithOptions(overrides ...redis.DialOption) (redis.Conn, error) {
	options := []redis.DialOption{redis.DialConnectTimeout(time.Second), redis.DialReadTimeout(30 * time.Second)}
	if p.usesTLS() {
		options = append(options, redis.DialUseTLS(true), redis.DialTLSConfig(clientTLS), redis.DialPassword(password))
	}
	return redis.Dial("tcp", p.addr, append(options, overrides...)...)
}

func (p *process) loadScriptsAndPolicies() {
	for _, command := range setupCommands() {
		// Ignore errors: Redis has no policies, and old commits have no scripts. A load that needs them fails
		// later.
		_, _ = p.sendCommand(command[0].(string), command[1:]...)
	}
}

// sendCommand sends one command on a new connection, and returns the reply.
func (p *process) sendCommand(command string, args ...any) (any, error) {
	conn, err := p.dial()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Do(command, args...)
}

// residentBytes returns the current and the peak resident set size of the process.
func (p *process) residentBytes() (now, peak float64, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	if err != nil {
		return 0, 0, fmt.Errorf("read the server's memory use: %w", err)
	}
	return 1024 * numericField(string(text), "VmRSS"), 1024 * numericField(string(text), "VmHWM"), nil
}

// fetchInfo returns the reply to INFO ALL.
func (p *process) fetchInfo() (string, error) { return redis.String(p.sendCommand("INFO", "ALL")) }

// numericField parses the result of textField as a number. It returns 0 if the field is missing or not numeric.
func numericField(text, name string) float64 {
	v, _ := strconv.ParseFloat(strings.TrimSuffix(textField(text, name), " kB"), 64)
	return v
}

// textField returns the value of the first "name: value" line in text, or "" if there is none.
func textField(text, name string) string {
	for line := range strings.Lines(text) {
		if k, v, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(k) == name {
			return strings.TrimSpace(v)
		}
	}
	return ""
}

// freeAddresses returns n loopback addresses whose ports are currently unused.
func freeAddresses(n int) ([]string, error) {
	var list []string
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, fmt.Errorf("find a port: %w", err)
		}
		defer l.Close() // keep all listeners open until the return, so that the ports are distinct
		list = append(list, l.Addr().String())
	}
	return list, nil
}
