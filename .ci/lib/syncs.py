"""Makes a disk slow for one process. It needs strace."""


def delay_syncs(ms: int) -> tuple[str, ...]:
    """Returns a wrapper for a server's command. With -D the server stays our child, and strace ends with it."""
    return "strace", "-D", "-f", "--seccomp-bpf", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", f"inject=fsync,fdatasync:delay_exit={ms}ms"
