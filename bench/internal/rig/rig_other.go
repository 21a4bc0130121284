//go:build !linux

package rig

import (
	"context"
	"errors"
	"net"
	"time"
)

var errNotLinux = errors.New("the benchmark's proxy and responder need Linux (epoll)")

func runProxy(context.Context, time.Duration, []Route) error { return errNotLinux }

func runResponder(context.Context, *net.TCPListener) error { return errNotLinux }
