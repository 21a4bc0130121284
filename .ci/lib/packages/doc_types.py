"""Type-checks the Python and JavaScript of the guides and READMEs against the installed packages.

Each block becomes a file that has its page's name and line numbers. Many are excerpts: the names that they share, such as limiter,
get their types here and in excerpts.d.ts, and any other undefined name is the reader's. Parameters need no annotations.
The check Next.js covers the TypeScript, and the guide- checks run the files of tests.
"""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from lib.script import ROOT, Failure, run

from .install import NPM_FLAGS, Workspace
from .pages import Block, read_blocks
from .scene import PROGRAMS, Scene

PAGES = "README.md", "client/*/README.md", "docs/start/*.md", "docs/guides/*.md", "docs/operate/*.md"
PYTHON_PACKAGES = "fastapi==0.171.0", "openai==3.80.0"
NODE_PACKAGES = "openai@7.83.0", "@types/cors@2.8.19"

MYPY_FLAGS = "--strict", "--allow-untyped-defs", "--allow-incomplete-defs", "--allow-untyped-calls", "--allow-untyped-decorators"
MYPY_EXCERPT_ERRORS = "name-defined", "used-before-def", "has-type", "top-level-await", "syntax"  # the last for async with; code that does not parse still fails
MYPY_CONFIG = "[mypy]\n[mypy-celery.*,corsheaders.*,django.*,flask_cors.*,main]\nignore_missing_imports = True\n"
TSC_FLAGS = "--noEmit --allowJs --checkJs --strict --noImplicitAny false --skipLibCheck --module nodenext --target es2025 --lib es2025,dom --types node"
METER_FLAGS = "--noEmit --declaration --strict --module nodenext --target es2025 --types node"
ADAPTER_FLAGS = f"{METER_FLAGS} --skipLibCheck --experimentalDecorators"
TSC_EXCERPT_ERRORS = r"error TS(1108|2304|2552|2868|18004):"  # a return outside a function, and four forms of an undefined name


def find_programs(language: str) -> Iterator[tuple[str, Block]]:
    for pattern in PAGES:
        for path in sorted(ROOT.glob(pattern)):
            page = str(path.relative_to(ROOT))
            yield from ((page, block) for block in read_blocks(page) if block.language == language and "test" not in (block.file or ""))


def write_program(scene: Scene, page: str, block: Block, suffix: str, declarations: str) -> str:
    name = re.sub(r"\W", "_", f"{Path(page).with_suffix('')}_{block.line}") + suffix
    (scene.directory / name).write_text(declarations + "\n" * block.line + block.code)
    return name


def declare_python_names(code: str) -> str:
    prefix = "Async" if re.search(r"^[^#\n]*\b(async|await|add_middleware)\b", code, re.MULTILINE) else ""
    declarations = {
        "stint": "import stint",
        "limiter": f"import stint; limiter: stint.{prefix}Limiter",
        "openai": f"from openai import {prefix}OpenAI; openai: {prefix}OpenAI",
        "app": "from fastapi import FastAPI; app: FastAPI" if prefix else "from flask import Flask; app: Flask",
        "Response": f"from {'fastapi' if prefix else 'flask'} import Response",
        "StreamingResponse": "from fastapi.responses import StreamingResponse",
        "WebSocket": "from fastapi import WebSocket",
        "RateLimitMiddleware": "from stint.asgi import RateLimitMiddleware",
    }
    return "; ".join(line for name, line in declarations.items() if not re.search(rf"^{name} =|import .*\b{name}\b", code, re.MULTILINE))


def declare_node_names(code: str) -> str:
    is_fastify_route = "reply" in code and "const app" not in code
    return "const app = fastifyApp;" if is_fastify_route else ""


def check_python(workspace: Workspace, scene: Scene) -> str:
    workspace.venv(scene.directory / "venv", f"{workspace.wheel}[dev]", *PYTHON_PACKAGES)
    files = [write_program(scene, page, block, ".py", declare_python_names(block.code)) for page, block in find_programs("python")]
    (scene.directory / "mypy.ini").write_text(MYPY_CONFIG)
    run(scene.directory, "venv/bin/mypy", *MYPY_FLAGS, *(f"--disable-error-code={code}" for code in MYPY_EXCERPT_ERRORS), *files)
    return f"{len(files)} programs"


def check_node(workspace: Workspace, scene: Scene) -> str:
    run(scene.directory, "npm", "install", "--prefix", ".", *NPM_FLAGS, workspace.archive, *NODE_PACKAGES)
    files = [write_program(scene, page, block, ".mjs", declare_node_names(block.code)) for page, block in find_programs("js")]
    tsc = workspace.node_sources / "node_modules/.bin/tsc"
    done = subprocess.run([tsc, *TSC_FLAGS.split(), scene.copy(PROGRAMS / "excerpts.d.ts"), *files],
                          cwd=scene.directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    errors = [line for line in done.stdout.splitlines() if not re.search(TSC_EXCERPT_ERRORS, line)]
    if errors or done.returncode < 0:
        raise Failure("\n".join([f"tsc ends with exit code {done.returncode}:", *errors]))
    run(scene.directory, tsc, *ADAPTER_FLAGS.split(), scene.copy(PROGRAMS / "adapter_types.mts"))
    for libraries in "es2025,dom", "esnext,dom":
        run(scene.directory, tsc, *METER_FLAGS.split(), "--lib", libraries, scene.copy(PROGRAMS / "meter_types.mts"))
    return f"{len(files)} programs"
