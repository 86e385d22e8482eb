"""An overnight script is looked at, loses its board, is cancelled and retried, and loses no file."""

from __future__ import annotations

import json

from tests.mesh_processes import wait_for
from tests.netns.household import needs_household

pytestmark = needs_household()

SWEEP = """
    import time
    from multiprocessing import Pool
    from pathlib import Path

    def step(number):
        Path(f"{number}.out").write_text("made")
        with open("rows.csv", "a") as file:
            print(number, file=file)

    if __name__ == "__main__":
        state = Path("state")
        first = int(state.read_text()) if state.exists() else 0
        with Pool() as pool:
            for turn in range(first, 3):
                pool.map(step, range(5 * turn, 5 * turn + 5))
                if turn > first:
                    print("resting in round", turn)
                    time.sleep(600)
                state.write_text(str(turn + 1))
"""


def test_every_row_stands_once(house):
    def rows_in(folder):
        return sorted(map(int, (house.work / folder / "rows.csv").read_text().split()))

    def look(turn):
        wait_for(lambda: f"in round {turn}" in house.sh(f"swarm logs {job}")[0], 180.0, f"round {turn}")
        print(*house.sh(f"swarm results {job}; swarm jobs"))
        assert rows_in(f"swarm-{job}-partial/sweep.py") == list(range(5 * turn + 5))

    house.write("sweep.py", SWEEP)
    job = house.sh("swarm submit --spread --detach --checkpoint state sweep.py")[0].strip()
    look(1)
    node = json.loads(house.sh(f"swarm job {job} --json")[0])["tasks_detail"][0]["node"]
    (board,) = [one for one in house if one.name == node]
    house.power_off(board)
    try:
        look(2)
    finally:
        house.power_on(board)
    print(*house.sh(f"swarm cancel {job}; swarm results {job}; swarm retry {job} --save final; swarm jobs"))
    assert rows_in(f"swarm-{job}-failed/sweep.py") == rows_in("final") == list(range(15))
    assert len(list(house.work.glob("final/*.out"))) == 15
