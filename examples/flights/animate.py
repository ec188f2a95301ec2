"""Makes live.webp, the animation in the README, from screenshots of the running program. It needs Chromium.

    pip install pillow
    python examples/flights/animate.py [DIRECTORY]

With a directory, the screenshots are kept there, including one at the width of a phone.
"""
import os
import pathlib
import subprocess
import sys
import tempfile

from PIL import Image

here = pathlib.Path(__file__).resolve().parent
with tempfile.TemporaryDirectory() as temporary:
    shots = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else temporary).resolve()
    shots.mkdir(exist_ok=True)
    subprocess.run(["go", "test", "-vet=off", "-count=1", "-run", "^TestScreenshots$", "."],
                   cwd=here, env={**os.environ, "LEAT_TEST_FRAMES": str(shots)}, check=True)
    frames = []
    durations = []
    for scene, milliseconds in [("console", 1500), ("page", 500)]:
        for shot in sorted(shots.glob(scene + "-*.png")):
            frames.append(Image.open(shot).convert("RGB"))
            durations.append(milliseconds)
    frames[0].save(here / "live.webp", save_all=True, append_images=frames[1:], duration=durations, quality=60, method=6, minimize_size=True)
