"""Machines as folders of files, like those that Linux shows below /sys/class and /proc."""

from __future__ import annotations

import errno
from collections.abc import Mapping
from pathlib import Path
from typing import NoReturn

PI: Mapping[str, str] = {
    "proc/meminfo": "MemTotal:        948280 kB\nMemFree:          93100 kB\nMemAvailable:     512000 kB\n",
    "sys/thermal/thermal_zone0/type": "cpu-thermal",
    "sys/thermal/thermal_zone0/temp": "48312",
    "sys/net/eth0/type": "1",
    "sys/net/eth0/operstate": "up",
    "sys/net/eth0/device/uevent": "",
    "sys/net/wlan0/type": "1",
    "sys/net/wlan0/operstate": "down",
    "sys/net/wlan0/device/uevent": "",
    "sys/net/wlan0/wireless/link": "",
    "sys/net/lo/type": "772",
    "sys/net/lo/operstate": "unknown",
}
"""A board on a cable: no battery."""

AILING_PI: Mapping[str, str] = {
    **PI,
    "sys/thermal/thermal_zone0/temp": "81300",
    "sys/hwmon/hwmon0/name": "cpu_thermal",
    "sys/hwmon/hwmon1/name": "rpi_volt",
    "sys/hwmon/hwmon1/in0_lcrit_alarm": "1",
}
"""In a closed case, on a phone's charger."""

LAPTOP: Mapping[str, str] = {
    "proc/meminfo": "MemTotal:       16268280 kB\nMemFree:          193100 kB\nMemAvailable:   8388608 kB\n",
    "sys/power_supply/AC/type": "Mains",
    "sys/power_supply/AC/online": "0",
    "sys/power_supply/BAT0/type": "Battery",
    "sys/power_supply/BAT0/present": "1",
    "sys/power_supply/BAT0/status": "Discharging",
    "sys/power_supply/BAT0/capacity": "81",
    "sys/power_supply/hidpp_battery_0/type": "Battery",
    "sys/power_supply/hidpp_battery_0/scope": "Device",
    "sys/power_supply/hidpp_battery_0/status": "Discharging",
    "sys/power_supply/hidpp_battery_0/capacity": "5",
    "sys/thermal/cooling_device0/type": "Processor",
    "sys/thermal/thermal_zone0/type": "acpitz",
    "sys/thermal/thermal_zone0/temp": "27800",
    "sys/thermal/thermal_zone1/type": "x86_pkg_temp",
    "sys/thermal/thermal_zone1/temp": "61000",
    "sys/net/wlp3s0/type": "1",
    "sys/net/wlp3s0/operstate": "up",
    "sys/net/wlp3s0/device/uevent": "",
    "sys/net/wlp3s0/phy80211/name": "phy0",
    "sys/net/docker0/type": "1",
    "sys/net/docker0/operstate": "up",
}
"""On its battery and Wi-Fi, with a mouse whose own battery is nearly empty."""

PHONE: Mapping[str, str] = {
    "proc/meminfo": "MemTotal:        3768280 kB\nMemAvailable:    1048576 kB\n",
    "sys/power_supply/battery/type": "Battery",
    "sys/power_supply/battery/present": "1",
    "sys/power_supply/battery/status": "Charging",
    "sys/power_supply/battery/capacity": "64",
    "sys/power_supply/usb/type": "USB",
    "sys/power_supply/usb/online": "1",
    **{f"sys/thermal/thermal_zone{number}/type": f"soc_{number}" for number in range(40)},
    **{f"sys/thermal/thermal_zone{number}/temp": "39100" for number in range(40)},
    "sys/thermal/thermal_zone1/temp": "-273000",
    "sys/thermal/thermal_zone2/temp": "168000",
    "sys/thermal/thermal_zone3/temp": "Invalid argument",
    "sys/net/rmnet_data0/type": "519",
    "sys/net/rmnet_data0/operstate": "unknown",
    "sys/net/rmnet_data0/carrier": "1",
    "sys/net/wlan0/type": "1",
    "sys/net/wlan0/operstate": "down",
    "sys/net/wlan0/wireless/link": "",
}
"""Away from home, charging, with a heap of sensors of which some are broken."""


class Machine:
    """A folder that looks like a machine.

    Attributes:
        system, processes: for `swarm.daemon.sensors.readings.FileSensors`.
    """

    def __init__(self, root: Path, files: Mapping[str, str]) -> None:
        self.root = root
        self.system = root / "sys"
        self.processes = root / "proc"
        for name, text in files.items():
            self.write(name, text)

    def write(self, name: str, text: str) -> None:
        """Give a file another content, at once."""
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        written = path.with_name(path.name + "~")
        written.write_text(text + "\n")
        written.replace(path)

    def remove(self, name: str) -> None:
        """Take a file away."""
        (self.root / name).unlink()


def refused(path: Path, **_: object) -> NoReturn:
    """Be `Path.stat` on a machine that lets nobody look."""
    raise PermissionError(errno.EACCES, "Permission denied", str(path))


def read_only(*_: object, **__: object) -> NoReturn:
    """Be a call that writes, on a disk that became read-only; it refuses to remove even what is not there."""
    raise OSError(errno.EROFS, "Read-only file system")
