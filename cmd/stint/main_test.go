package main

import (
	"os"
	"runtime"
	"strconv"
	"testing"
)

// TestMain pins GOMAXPROCS. Each start of a server would raise it by half, and these tests start dozens.
func TestMain(m *testing.M) {
	if err := os.Setenv("GOMAXPROCS", strconv.Itoa(runtime.GOMAXPROCS(0))); err != nil {
		panic(err)
	}
	m.Run()
}
