"""Makes a disk slow for one process. It needs strace."""


def delay_syncs(ms: int) -> tuple[str, ...]:
    """Returns a wrapper for a server's command. With -D the server stays our child, and strace ends with it."""
    return *build_strace_command(ms), "-D", "--seccomp-bpf"


def delay_running_syncs(pid: int, ms: int, every: int) -> tuple[str, ...]:
    """Returns a command that delays one in so many syncs of a running process, until the command ends."""
    return *build_strace_command(ms, every), "-qq", "-p", str(pid)


def build_strace_command(ms: int, every: int = 1) -> tuple[str, ...]:
    return "strace", "-f", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", f"inject=fsync,fdatasync:delay_exit={ms}ms:when=1+{every}"
