"""An emulated machine with Debian's kernel and no network."""

import contextlib
import re
import shutil
import socket
import subprocess
import threading
from pathlib import Path

from lib.script import Failure, run
from lib.servers import Server

from .disk import SIZE, Disk, Pages

QEMU = "qemu-system-x86_64"
KERNEL_PACKAGE = "linux-image-cloud-amd64"
KERNEL_OPTIONS = "console=ttyS0 loglevel=1 panic=-1 mitigations=off no_timer_check cryptomgr.notests"
MODULES = ["virtio_pci", "virtio_blk", "crc32c_generic", "ext4", "xfs"]
COMMAND_TIMEOUT = 300  # seconds; only a failure takes it


def build_boot_files(scratch: Path, programs: list[Path]) -> None:
    """Writes kernel and initramfs. The packages are only unpacked, because installing a kernel changes how the host boots."""
    dependencies = subprocess.getoutput(f"LC_ALL=C apt-cache depends {KERNEL_PACKAGE}")
    kernel = re.search(r"Depends: (linux-image-\S+)", dependencies)
    if not kernel:
        raise Failure(f"apt does not know {KERNEL_PACKAGE}: use Debian 12 on amd64, and run apt-get update")
    run(scratch, "apt-get", "download", "busybox-static", kernel[1])
    unpacked = scratch / "unpacked"
    for package in scratch.glob("*.deb"):
        run(scratch, "dpkg-deb", "-x", package, unpacked)
    shutil.copy(next(unpacked.glob("boot/vmlinuz-*")), scratch / "kernel")

    root = scratch / "root"
    (root / "bin").mkdir(parents=True)
    (root / "modules").mkdir()
    shutil.copy(Path(__file__).with_name("init"), root)
    for program in [unpacked / "bin/busybox", *programs]:
        shutil.copy(program, root / "bin")
    available = {path.stem: path for path in unpacked.rglob("*.ko")}
    for position, module in enumerate(order_modules(MODULES, available)):
        shutil.copy(module, root / f"modules/{position:02}-{module.name}")
    run(root, "sh", "-c", "find . | bin/busybox cpio -o -H newc >../initramfs")


def order_modules(names: list[str], available: dict[str, Path]) -> list[Path]:
    """Puts each module after those that it needs. One without a file is built in."""
    ordered = []
    for module in (available[name] for name in names if name in available):
        needed = re.findall(rb"depends=([^\0]*)", module.read_bytes())[0].decode().split(",")
        ordered += [*order_modules(needed, available), module]
    return list(dict.fromkeys(ordered))


class Machine:
    """Its first drive is the Disk. The second is a file, through which it hands archives to the host."""

    def __init__(self, scratch: Path, cleanup: contextlib.ExitStack) -> None:
        self.archive = scratch / "files.tar"
        with self.archive.open("wb") as archive:
            archive.truncate(SIZE)
        self.disk = Disk()
        nbd, guest_nbd = socket.socketpair()
        server = threading.Thread(target=self.disk.serve_nbd, args=(nbd,))
        server.start()
        cleanup.callback(server.join)

        console, guest_console = socket.socketpair()
        console.settimeout(COMMAND_TIMEOUT)
        self.console = cleanup.enter_context(console)
        self.output = cleanup.enter_context(console.makefile(errors="replace"))
        with guest_nbd, guest_console:
            self.qemu = Server(
                cleanup, scratch,
                [QEMU, "-accel", "tcg", "-cpu", "Nehalem", "-m", "512", "-nodefaults", "-display", "none", "-no-reboot",
                 "-kernel", "kernel", "-initrd", "initramfs", "-append", KERNEL_OPTIONS,
                 "-chardev", f"socket,id=console,fd={guest_console.fileno()}", "-serial", "chardev:console",
                 "-drive", f"if=virtio,format=raw,file.driver=nbd,file.server.type=fd,file.server.str={guest_nbd.fileno()}",
                 "-drive", f"if=virtio,format=raw,cache=unsafe,file={self.archive.name}"],
                pass_fds=(guest_nbd.fileno(), guest_console.fileno())).spawn()
        self.read_output("the boot")

    def run_shell(self, line: str) -> str:
        self.console.sendall(f"{line}\n".encode())
        return self.read_output(line)

    def read_output(self, command: str) -> str:
        output = ""
        for line in self.output:
            text, ended, code = line.partition("@@exit ")
            output += text
            if ended and int(code) != 0:
                raise Failure(f"{command} fails in the machine:\n{output}")
            if ended:
                return output
        raise Failure(f"the machine has stopped during {command}:\n{output}{self.qemu.read_log()}")

    def mount_image(self, image: Pages, file_system: str) -> None:
        """The kernel replays the file system's journal, as after a boot. It caches nothing of an unmounted disk."""
        self.disk.load_image(image)
        self.run_shell(f"mount -t {file_system} /dev/vda /data && cd /data || {{ dmesg | tail -n 5; false; }}")

    def extract_files(self, image: Pages, file_system: str, directory: Path) -> None:
        self.mount_image(image, file_system)
        self.run_shell("tar -cf /dev/vdb . && cd / && umount /data")
        run(directory, "tar", "-xmf", self.archive)
