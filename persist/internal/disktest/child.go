package disktest

import (
	"fmt"
	"os"
	"runtime"
	"time"
)

// ChildEnv is the environment variable that tells a test's child process which fault it must survive.
const ChildEnv = "STINT_PERSIST_TEST_FAULT"

// LimitMemory exits the process once it uses more than 1 GiB, before the OOM killer steps in. A single number in a
// corrupt page can cause a huge allocation.
func LimitMemory() {
	for range time.Tick(5 * time.Millisecond) {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		if m.Sys > 1<<30 {
			fmt.Println("memory limit exceeded, bytes in use:", m.Sys)
			os.Exit(1)
		}
	}
}

// Survived is what a child prints when it has survived its fault.
const Survived = "the process is alive"
