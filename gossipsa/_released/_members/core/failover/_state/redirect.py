"""An exchange no longer keeps track of the message IDs that the IKE daemon has skipped."""


class Redirect:
    def lead_to(self, message_id):
        """Reserve all IDs below `message_id` for this exchange."""
        if message_id:
            self._requests.setdefault(message_id - 1, {})

    def requests_left(self):
        """The requests that the client may not have accepted yet, in the order in which it expects them."""
        left = self.message_ids_left()
        lost = [each for each in self._lost if each >= self.next_message_id] if left else []
        return tuple(map(self.request, (*lost, *left)))
