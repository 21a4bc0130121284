"""Makes a disk slow for one process. It needs strace."""

from pathlib import Path

from lib.servers import Server


def delay_syncs(ms: int) -> tuple[str, ...]:
    """Returns a wrapper for a server's command. With -D the server stays our child, and strace ends with it."""
    return *build_strace_command(ms), "-D", "--seccomp-bpf"


def delay_running_syncs(server: Server, ms: int, every: int = 1) -> Server:
    """Returns once one in so many syncs of a running server is delayed. The delay ends with the returned tracer."""
    pid = server.process.pid
    tracer = Server(server.cleanup, server.directory, [*build_strace_command(ms, every), "-qq", "-p", str(pid)], log="strace.log").spawn()
    traced = f"TracerPid:\t{tracer.process.pid}\n"
    tracer.await_ready(lambda: all(traced in status.read_text() for status in Path(f"/proc/{pid}/task").glob("*/status")))
    return tracer


def build_strace_command(ms: int, every: int = 1) -> tuple[str, ...]:
    return "strace", "-f", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", f"inject=fsync,fdatasync:delay_exit={ms}ms:when=1+{every}"
