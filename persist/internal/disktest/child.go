package disktest

import (
	"fmt"
	"os"
	"runtime"
	"time"
)

// ChildEnv names the fault that this process, a child of a test, is to survive.
const ChildEnv = "STINT_PERSIST_TEST_FAULT"

// LimitMemory ends the process if it takes much memory, before the system does: one
// number in a ruined page may ask for all there is.
func LimitMemory() {
	for range time.Tick(5 * time.Millisecond) {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		if m.Sys > 1<<30 {
			fmt.Println("too much memory is taken:", m.Sys)
			os.Exit(1)
		}
	}
}

// Survived is what a child prints when it has survived its fault.
const Survived = "the process is alive"
