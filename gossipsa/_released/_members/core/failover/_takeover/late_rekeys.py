class LateRekeys:
    def take_again(self, context, record, attempt, now_ns):
        """Replace an owned client's SAs with those of `record`, by a takeover without a claim."""
        self.reinstallations.take_again(context, record, attempt, now_ns)
