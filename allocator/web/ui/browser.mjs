// Where Chromium is: the variable CHROMIUM, or one of the usual places.

import { accessSync } from "node:fs";

const PLACES = ["/usr/bin/chromium", "/usr/bin/chromium-browser", "/usr/bin/google-chrome"];
const isThere = (path) => {
  try {
    accessSync(path);
    return true;
  } catch {
    return false;
  }
};

export const executablePath = process.env.CHROMIUM ?? PLACES.find(isThere);
