import { HelpLink } from "../../components/help-link";

/** Points to the one-line change that keeps training from starting over. */
export const ResumeLink = () => <HelpLink to="users/restarts#resume-after-a-restart">Resume after a restart</HelpLink>;
