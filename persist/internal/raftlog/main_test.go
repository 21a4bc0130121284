package raftlog

import (
	"testing"

	"github.com/stint-dev/stint/persist/internal/disktest"
)

func TestMain(m *testing.M) { disktest.Main(m) }

var must = disktest.Must
