"""After SUPPRESS, no offers arrive. REVIVE restores them, declined ones included."""

import time

from framework import Framework, equal

# Ten steps of the allocator, in seconds.
QUIET_S = 2
# Longer than hyper keeps an idle connection by default. pymesos fails if the one for its calls is gone.
IDLE_S = 33

framework = Framework("suppress")
offer = framework.offer()
framework.driver.suppressOffers()
framework.decline(offer, 0)
time.sleep(IDLE_S)
equal(framework.offers, {})

framework.driver.reviveOffers()
framework.decline(framework.offer(), 3600)
time.sleep(QUIET_S)
equal(framework.offers, {})
framework.driver.reviveOffers()
framework.offer()
framework.stop()
