"""Scouts, which the path tests of group takeovers have replaced."""


class TakeoverSlots:
    @property
    def has_all_scouts(self) -> bool:
        """True if enough other clients are being contacted for a newly installed one to wait in `ready`."""
        return self._used > max(1, self._settings.installs_at_once_max // 8)
